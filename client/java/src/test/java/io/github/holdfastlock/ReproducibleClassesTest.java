package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.spi.ToolProvider;
import java.util.stream.Stream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/**
 * Maven passes the sources to javac in an order that depends on the path of the build. If a class depends on that
 * order, the jar is not reproducible, and a comparison of two builds shows it only by chance.
 */
@Tag("nightly")
class ReproducibleClassesTest {
    private static final Path SOURCES = Node.PROJECT.resolve("src/main/java");

    @Test
    void noClassDependsOnTheFilesCompiledBeforeIt(@TempDir Path together, @TempDir Path alone) throws IOException {
        List<Path> sources = filesIn(SOURCES, ".java");
        compile(sources, together);
        for (Path source : sources) {
            compile(List.of(source), alone);
        }

        for (Path file : filesIn(together, ".class")) {
            Path name = together.relativize(file);
            assertArrayEquals(Files.readAllBytes(file), Files.readAllBytes(alone.resolve(name)), name.toString());
        }
    }

    private static List<Path> filesIn(Path directory, String suffix) throws IOException {
        try (Stream<Path> files = Files.walk(directory)) {
            return files.filter(file -> file.toString().endsWith(suffix)).sorted().toList();
        }
    }

    private static void compile(List<Path> sources, Path output) {
        var args = new ArrayList<>(List.of("-g", "-XDstringConcat=inline",
                "-sourcepath", SOURCES.toString(), "-implicit:none", "-Xprefer:source", "-d", output.toString()));
        sources.forEach(source -> args.add(source.toString()));
        ToolProvider javac = ToolProvider.findFirst("javac").orElseThrow();
        assertEquals(0, javac.run(System.out, System.err, args.toArray(String[]::new)), "exit code of javac");
    }
}

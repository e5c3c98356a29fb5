package io.github.holdfastlock.recipes;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.function.Predicate;
import java.util.regex.Pattern;
import java.util.spi.ToolProvider;
import java.util.stream.Collectors;

/** A child process and its output. The test's timeout bounds each wait. */
final class Program implements AutoCloseable {
    final Process process;
    private final Path log;

    /** Starts a command that sees none of the HOLDFAST variables of this process. */
    Program(Path dir, Map<String, String> variables, List<String> command) throws IOException {
        log = Files.createTempFile(dir, "output", ".log");
        var builder = new ProcessBuilder(command).directory(dir.toFile());
        builder.environment().keySet().removeIf(name -> name.startsWith("HOLDFAST_"));
        builder.environment().putAll(variables);
        process = builder.redirectErrorStream(true).redirectOutput(log.toFile()).start();
    }

    /** Starts a JVM like this one. */
    static Program java(Path dir, String endpoints, String classPath, String... arguments) throws IOException {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        var command = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classPath);
        command.command().addAll(List.of(arguments));
        return new Program(dir, Map.of("HOLDFAST_ENDPOINTS", endpoints), command.command());
    }

    static void compile(Path source, String classPath) {
        ToolProvider javac = ToolProvider.findFirst("javac").orElseThrow();
        assertEquals(0, javac.run(System.out, System.err, "-parameters", "-cp", classPath, source.toString()));
    }

    static void assertPrints(String pattern, String output) {
        assertTrue(Pattern.compile(pattern).matcher(output).find(), () -> pattern + " is not in:\n" + output);
    }

    /** Returns a class path of the working directory and of some of this JVM's libraries. */
    static String classPath(Predicate<String> wanted) {
        return Arrays.stream(System.getProperty("java.class.path").split(File.pathSeparator)).filter(wanted)
                .collect(Collectors.joining(File.pathSeparator, "." + File.pathSeparator, ""));
    }

    String output() throws IOException {
        return Files.readString(log);
    }

    long count(String line) throws IOException {
        return output().lines().filter(line::equals).count();
    }

    void await(String text) throws IOException, InterruptedException {
        while (process.isAlive() && !output().contains(text)) {
            Thread.sleep(50);
        }
        assertTrue(output().contains(text), "it has exited without printing " + text + ":\n" + output());
    }

    /** Waits for an exit without an error, and returns the output. */
    String succeed() throws IOException, InterruptedException {
        try {
            int code = process.waitFor();
            assertEquals(0, code, output());
            return output();
        } finally {
            close();
        }
    }

    /** Sends SIGTERM. Unlike Process.destroy, it leaves the standard input open. */
    void terminate() {
        process.toHandle().destroy();
    }

    @Override
    public void close() {
        List<ProcessHandle> descendants = process.descendants().toList();
        process.destroyForcibly().onExit().join();
        descendants.forEach(ProcessHandle::destroyForcibly);
    }
}

package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.List;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class ReadmeTest extends NodeTestBase {
    /** The program gets SIGTERM in the fragment with the shutdown hook, which runs last. */
    @Test
    void theExamplesPrintWhatTheySay(@TempDir Path dir) throws Exception {
        String readme = Files.readString(Node.PROJECT.resolve("README.md"));
        List<String> blocks = matches("(?s)```java\n(.*?)```", readme).stream()
                .filter(block -> !block.contains("@Scheduled")) // the module "recipes" runs it in Spring
                .sorted(Comparator.comparing(block -> block.contains("addShutdownHook"))).toList();
        String[] program = blocks.getFirst().split("public class", 2);
        Path source = Files.writeString(dir.resolve("Examples.java"), program[0]
                + "import java.time.*; import java.util.*; import java.util.concurrent.*;\n"
                + "import java.util.concurrent.locks.Lock;\n"
                + "class Examples { public static void main(String[] args) throws InterruptedException {\n"
                + "Report.main(args); var client = HoldfastClient.fromEnvironment();\n{"
                + String.join("}\n{", blocks.subList(1, blocks.size())) + "}}}\nclass" + program[1]);
        Path log = dir.resolve("output");
        Process java = node.java("-p", Node.PROJECT.resolve("target/classes").toString(), "--add-modules",
                "io.github.holdfastlock", source.toString()).redirectErrorStream(true).redirectOutput(log.toFile())
                .start();
        try {
            Node.eventually(() -> !java.isAlive() || Files.readString(log).contains("scheduling"));
            java.destroy();
            java.waitFor();
        } finally {
            java.destroyForcibly();
        }
        assertEquals(List.of(), client.holders("scheduler").list());
        String output = Files.readString(log);
        String shown = matches("(?s)Report.java\n(.*?)```", readme).getFirst();
        assertTrue(output.replaceAll("\\d+", "TOKEN").contains(shown.replaceAll("\\d+", "TOKEN")), output);
        List<String> promises = matches("// prints: (.*)", readme);
        assertFalse(promises.isEmpty());
        promises.forEach(promise -> assertTrue(output.contains(promise), promise + " is not in:\n" + output));
    }

    @Test
    void theShutdownHookLetsTheLeaderExit(@TempDir Path dir) throws Exception {
        String hook = matches("(?s)```java\n(.*?)```", Files.readString(Node.PROJECT.resolve("README.md"))).stream()
                .filter(block -> block.contains("addShutdownHook")).findAny().orElseThrow()
                .replace("System.out.println(\"scheduling\")", "System.exit(7)").replace("scheduler", "exits");
        Path source = Files.writeString(dir.resolve("Exits.java"), """
                import io.github.holdfastlock.*; import java.time.*; import java.util.concurrent.*;
                class Exits { public static void main(String[] args) throws InterruptedException {
                var client = HoldfastClient.fromEnvironment();
                """ + hook + "}}");
        Process java = node.java("-cp", Node.PROJECT.resolve("target/classes").toString(), source.toString())
                .inheritIO().start();
        try {
            assertEquals(7, java.waitFor());
        } finally {
            java.destroyForcibly();
        }
    }

    private static List<String> matches(String pattern, String text) {
        return Pattern.compile(pattern).matcher(text).results().map(match -> match.group(1)).toList();
    }
}

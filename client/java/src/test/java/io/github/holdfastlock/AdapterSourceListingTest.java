package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** Reads the adapters' declarations from their source, because this project does not depend on their frameworks. */
class AdapterSourceListingTest {
    private static final Path ADAPTERS = Node.PROJECT.resolve("adapters");
    /** Matches a package, a public top-level class and its public members. */
    private static final Pattern DECLARATION = Pattern.compile("(?m)^(package|public| {4}public) [^{;=]*[^{;= ]");

    @Test
    void publicDeclarationsInTheSourceAreListed() throws IOException {
        var declared = new StringBuilder();
        try (var files = Files.walk(ADAPTERS)) {
            for (Path file : files.filter(f -> f.toString().matches(".*/src/main/java/.*\\.java")).sorted().toList()) {
                DECLARATION.matcher(Files.readString(file)).results()
                        .forEach(match -> declared.append(match.group()).append('\n'));
            }
        }
        assertEquals(Files.readString(ADAPTERS.resolve("api.txt")), declared.toString(),
                "add new declarations to adapters/api.txt, and keep the released ones");
    }
}

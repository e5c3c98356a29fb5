package io.github.holdfastlock.recipes;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.holdfastlock.LockOptions;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Follows the client's README in a copy of its sources, with an empty Maven repository. */
@Tag("nightly")
class InstallationTest {
    private static final String POM = """
            <project>
              <modelVersion>4.0.0</modelVersion>
              <groupId>example</groupId><artifactId>application</artifactId><version>1</version>
              <dependencies>%s</dependencies>
            </project>""";
    private static final String HOLDER = """
            import io.github.holdfastlock.*;
            void main() throws Exception {
                try (var client = HoldfastClient.fromEnvironment()) {
                    client.withLock("job", _ -> {
                        IO.println("holding");
                        return System.in.read();
                    });
                }
            }""";

    @TempDir
    private Path dir;

    @Test
    void theInstalledClientKeepsALockThroughACrashOfTheLeader() throws Exception {
        Path clone = dir.resolve("clone");
        copy("client/java/pom.xml", clone);
        copy("client/java/.mvn", clone);
        copy("client/java/src", clone);
        shell(clone, Manual.CLIENT.block("client/java install"));

        Path application = Files.createDirectory(dir.resolve("application"));
        Files.writeString(application.resolve("pom.xml"), POM.formatted(Manual.CLIENT.block("<dependency>")));
        shell(application, "mvn org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies");
        Files.writeString(application.resolve("Holder.java"), HOLDER);

        try (var cluster = new Cluster(dir); var rival = cluster.client();
                var holder = Program.java(application, cluster.endpoints(), "target/dependency/*", "Holder.java")) {
            holder.await("holding");
            cluster.signalLeader("KILL");
            assertEquals(Optional.empty(), rival.tryLock("job", LockOptions.waiting(Duration.ofSeconds(25))));

            holder.process.getOutputStream().close();
            holder.succeed(); // withLock throws if the lock was lost
            assertTrue(rival.tryLock("job").isPresent());
        }
    }

    private void shell(Path where, String script) throws IOException, InterruptedException {
        String repository = " -Dmaven.repo.local=" + dir.resolve("repository");
        var variables = Map.of("JAVA_HOME", System.getProperty("java.home"),
                "MAVEN_OPTS", System.getenv().getOrDefault("MAVEN_OPTS", "") + repository);
        new Program(where, variables, List.of("sh", "-ec", script)).succeed();
    }

    private static void copy(String name, Path clone) throws IOException {
        try (var files = Files.walk(Manual.ROOT.resolve(name))) {
            for (Path file : files.filter(Files::isRegularFile).toList()) {
                Path copy = clone.resolve(Manual.ROOT.relativize(file));
                Files.createDirectories(copy.getParent());
                Files.copy(file, copy);
            }
        }
    }
}

package io.github.holdfastlock;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;

class ApiTest {
    @Test
    void releasedApiStillHolds() throws Exception {
        var broken = new ArrayList<>(Files.readAllLines(Node.PROJECT.resolve("src/test/api/released.txt")));
        assertFalse(broken.isEmpty());
        broken.removeAll(Api.facts());
        assertEquals("", String.join("\n", broken), "no longer true");
    }

    @Test
    void usersCanConstructEveryException() throws Exception {
        List<String> facts = Api.facts();
        List<String> names = facts.stream().filter(fact -> fact.matches("\\w+Exception is .*"))
                .map(fact -> fact.split(" ")[0]).toList();
        assertFalse(names.isEmpty());
        for (String name : names) {
            assertTrue(facts.stream().anyMatch(fact -> fact.contains("has public " + name + "(String")), name);
        }
    }
}

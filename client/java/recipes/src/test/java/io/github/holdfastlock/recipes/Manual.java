package io.github.holdfastlock.recipes;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.regex.Pattern;

/** The code blocks of a page, as it prints them. */
record Manual(Path page) {
    static final Path ROOT = Path.of("../../..").toAbsolutePath().normalize();
    static final Manual CLIENT = new Manual(ROOT.resolve("client/java/README.md"));
    static final Manual REFERENCE = new Manual(ROOT.resolve("client/java/reference.md"));
    static final Manual ADAPTERS = new Manual(ROOT.resolve("client/java/adapters/README.md"));

    /** Returns the only block that contains the text. */
    String block(String text) throws IOException {
        List<String> blocks = Pattern.compile("(?s)```\\w+\n(.*?)```").matcher(Files.readString(page)).results()
                .map(match -> match.group(1)).filter(block -> block.contains(text)).toList();
        assertEquals(1, blocks.size(), "blocks of " + page + " with " + text);
        return blocks.getFirst();
    }

    /** Returns the bean taskScheduler of the scheduled job's recipe. */
    static String schedulerBean() throws IOException {
        return Pattern.compile("(?s)@Bean\\s+TaskScheduler .*?}").matcher(CLIENT.block("class ReportJob")).results()
                .findFirst().orElseThrow().group();
    }

    /** Returns a recipe as someone would have it who has skipped a step. */
    static String without(String step, String recipe) {
        return replace(step, "", recipe);
    }

    static String replace(String text, String replacement, String recipe) {
        assertTrue(recipe.contains(text), text + " is not in " + recipe);
        return recipe.replace(text, replacement);
    }
}

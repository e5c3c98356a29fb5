package io.github.holdfastlock.internal;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HexFormat;

/** Parses JSON into maps, lists, strings, doubles, booleans and null. The module does not export it. */
public final class Json {
    private static final int MAX_DEPTH = 32;

    private final String text;
    private int at;

    private Json(String text) {
        this.text = text;
    }

    /** Returns the one value in the text, or throws IllegalArgumentException. */
    public static Object parse(String text) {
        var json = new Json(text);
        Object value = json.value(0);
        json.require(text.substring(json.at).isBlank());
        return value;
    }

    private Object value(int depth) {
        require(depth < MAX_DEPTH);

        if (skip("{")) {
            return object(depth);
        }
        if (skip("[")) {
            return array(depth);
        }
        if (skip("\"")) {
            return string();
        }
        return literal();
    }

    private Object object(int depth) {
        var members = new HashMap<String, Object>();
        while (!skip("}")) {
            if (!members.isEmpty()) {
                expect(",");
            }

            expect("\"");
            String name = string();
            expect(":");
            members.put(name, value(depth + 1));
        }
        return members;
    }

    private Object array(int depth) {
        var elements = new ArrayList<Object>();
        while (!skip("]")) {
            if (!elements.isEmpty()) {
                expect(",");
            }
            elements.add(value(depth + 1));
        }
        return elements;
    }

    private Object literal() {
        int start = at;
        while (at < text.length() && ",]} \t\r\n".indexOf(text.charAt(at)) < 0) {
            at++;
        }

        String word = text.substring(start, at);
        return switch (word) {
            case "true", "false" -> Boolean.valueOf(word);
            case "null" -> null;
            default -> Double.valueOf(word);
        };
    }

    private String string() {
        var result = new StringBuilder();
        for (char c = next(); c != '"'; c = next()) {
            result.append(c == '\\' ? escape() : c);
        }
        return result.toString();
    }

    private char escape() {
        char c = next();
        if (c == 'u') {
            char[] digits = {next(), next(), next(), next()};
            return (char) HexFormat.fromHexDigits(new String(digits));
        }

        int index = "\"\\/bfnrt".indexOf(c);
        require(index >= 0);
        return "\"\\/\b\f\n\r\t".charAt(index);
    }

    private char next() {
        require(at < text.length());
        char c = text.charAt(at);
        at++;
        return c;
    }

    /** Skips white space, and then the token if it follows. */
    private boolean skip(String token) {
        while (at < text.length() && Character.isWhitespace(text.charAt(at))) {
            at++;
        }

        boolean found = text.startsWith(token, at);
        if (found) {
            at += token.length();
        }
        return found;
    }

    private void expect(String token) {
        boolean found = skip(token);
        require(found);
    }

    private void require(boolean valid) {
        if (!valid) {
            throw new IllegalArgumentException("invalid JSON at offset " + at);
        }
    }
}

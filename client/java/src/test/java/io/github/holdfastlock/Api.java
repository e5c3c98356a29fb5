package io.github.holdfastlock;

import java.lang.module.ModuleDescriptor;
import java.lang.module.ModuleFinder;
import java.lang.reflect.Executable;
import java.lang.reflect.Field;
import java.lang.reflect.Member;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

/**
 * Lists facts about the public API, one per line. To record a release:
 *
 * <pre>java -cp target/classes:target/test-classes io.github.holdfastlock.Api &gt; src/test/api/released.txt</pre>
 */
final class Api {
    private Api() { }

    public static void main(String[] args) throws Exception {
        facts().forEach(System.out::println);
    }

    static List<String> facts() throws Exception {
        Path classes = Path.of(HoldfastClient.class.getProtectionDomain().getCodeSource().getLocation().toURI());
        ModuleDescriptor module = ModuleFinder.of(classes).findAll().iterator().next().descriptor();
        var facts = new ArrayList<String>();
        for (ModuleDescriptor.Exports exported : module.exports()) {
            facts.add("module " + module.name() + " exports " + exported);
            for (String file : classes.resolve(exported.source().replace('.', '/')).toFile().list()) {
                if (file.endsWith(".class")) {
                    describe(Class.forName(exported.source() + "." + file.replace(".class", "")), facts);
                }
            }
        }
        LockOptions options = LockOptions.defaults();
        Map.of("wait", options.waitNanos(), "lease", options.leaseSeconds(), "limit", options.holderLimit(),
                "atLeast", options.atLeastNanos(), "grace", options.graceNanos(), "renewal", options.renews(),
                "retry", options.retries()).forEach((name, value) -> facts.add(name + " defaults to " + value));
        return facts.stream().map(fact -> fact.replaceAll("io\\.github\\.holdfastlock\\.|java\\.lang\\.", ""))
                .sorted().toList();
    }

    /** The members of an interface are public, even if no other package can name that interface. */
    private static boolean isExported(Class<?> type) {
        Class<?> outer = type.getEnclosingClass();
        return Modifier.isPublic(type.getModifiers()) && (outer == null || isExported(outer));
    }

    private static void describe(Class<?> type, List<String> facts) {
        if (!isExported(type)) {
            return;
        }
        String name = type.getName();
        facts.add(name + " is " + type.toGenericString());
        Stream.concat(Stream.ofNullable(type.getGenericSuperclass()), Stream.of(type.getGenericInterfaces()))
                .forEach(parent -> facts.add(name + " extends " + parent.getTypeName()));
        if (Modifier.isAbstract(type.getModifiers())) { // exactly these, because another breaks every implementation
            facts.add(name + " requires " + Stream.of(type.getMethods()).filter(
                    method -> Modifier.isAbstract(method.getModifiers())).map(Method::getName).sorted().toList());
        }
        if (type.isRecord()) {
            facts.add(name + " consists of " + Arrays.toString(type.getRecordComponents()));
        }
        Stream.<Member[]>of(type.getDeclaredConstructors(), type.getDeclaredMethods(), type.getDeclaredFields())
                .flatMap(Stream::of)
                .filter(member -> (member.getModifiers() & (Modifier.PUBLIC | Modifier.PROTECTED)) != 0)
                .map(member -> member instanceof Field field ? field.toGenericString()
                        : ((Executable) member).toGenericString())
                .forEach(member -> facts.add(name + " has " + member.replace("synchronized ", "")));
    }
}

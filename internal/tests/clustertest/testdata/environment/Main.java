import io.github.holdfastlock.HoldfastClient;

public class Main {
    public static void main(String[] args) throws InterruptedException {
        try (var client = HoldfastClient.fromEnvironment()) {
            client.withLock("billing/java", lock -> lock.token());
        }
    }
}

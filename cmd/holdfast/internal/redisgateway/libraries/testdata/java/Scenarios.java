import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.Lock;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.redis.spring.RedisLockProvider;
import org.springframework.boot.data.redis.health.DataRedisHealthIndicator;
import org.springframework.boot.data.redis.health.DataRedisReactiveHealthIndicator;
import org.springframework.boot.health.contributor.Status;
import org.springframework.dao.DataAccessException;
import org.springframework.data.redis.connection.RedisConnectionFactory;
import org.springframework.data.redis.connection.RedisStandaloneConfiguration;
import org.springframework.data.redis.connection.jedis.JedisConnectionFactory;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.StringRedisTemplate;
import org.springframework.integration.redis.util.RedisLockRegistry;
import org.springframework.scheduling.concurrent.SimpleAsyncTaskScheduler;

/** Usage: java -ea Scenarios SCENARIO PORT [OPTION]. The drivers have their default settings. */
public final class Scenarios {
    private static final BufferedReader INPUT = new BufferedReader(new InputStreamReader(System.in));
    private static final Duration TTL = Duration.ofMinutes(10);

    private static int port;

    public static void main(String[] args) throws Exception {
        port = Integer.parseInt(args[1]);
        try {
            switch (args[0]) {
                case "spring" -> spring(connect(args[2]));
                case "shedlock" -> shedLock(connect(args[2]));
                case "late-release" -> lateRelease(Boolean.parseBoolean(args[2]));
                case "resent-release" -> resentRelease(Boolean.parseBoolean(args[2]));
                case "health" -> health();
                default -> throw new IllegalArgumentException("unknown scenario " + args[0]);
            }
        } catch (Exception | AssertionError e) {
            e.printStackTrace();
            System.exit(1);
        }
        System.exit(0); // the drivers' threads would keep the process alive
    }

    /** Has the test take a step, and waits until it has. */
    private static void step(String name) throws IOException {
        System.out.println("step: " + name);
        if (INPUT.readLine() == null) {
            throw new IOException("the test has ended");
        }
    }

    private static JedisConnectionFactory jedis() {
        var factory = new JedisConnectionFactory(new RedisStandaloneConfiguration("127.0.0.1", port));
        factory.afterPropertiesSet();
        return factory;
    }

    private static LettuceConnectionFactory lettuce() {
        var factory = new LettuceConnectionFactory("127.0.0.1", port);
        factory.afterPropertiesSet();
        return factory;
    }

    private static RedisConnectionFactory connect(String driver) {
        return "jedis".equals(driver) ? jedis() : lettuce();
    }

    private static long secondsLeft(RedisConnectionFactory redis, String key) {
        return new StringRedisTemplate(redis).getExpire(key);
    }

    private static void spring(RedisConnectionFactory redis) throws IOException {
        var registry = new RedisLockRegistry(redis, "app", TTL);
        Lock lock = registry.obtain("job");
        Lock rival = new RedisLockRegistry(redis, "app", TTL).obtain("job");
        assert lock.tryLock() && !rival.tryLock();

        step("fail over");
        registry.renewLock("job", TTL.multipliedBy(2));
        assert secondsLeft(redis, "app:job") > TTL.toSeconds();
        assert !rival.tryLock();

        lock.unlock();
        assert rival.tryLock() && !lock.tryLock();
        rival.unlock();
    }

    private static LockConfiguration job(Duration atMost, Duration atLeast) {
        return new LockConfiguration(Instant.now(), "job", atMost, atLeast);
    }

    private static void shedLock(RedisConnectionFactory redis) throws IOException {
        String key = "job-lock:default:job";
        for (boolean safeUpdate : new boolean[] {false, true}) {
            LockProvider provider = new RedisLockProvider.Builder(redis).safeUpdate(safeUpdate).build();
            SimpleLock lock = provider.lock(job(TTL, Duration.ZERO)).orElseThrow();
            if (safeUpdate) {
                step("fail over");
            }
            lock = lock.extend(TTL.multipliedBy(2), Duration.ZERO).orElseThrow();
            assert secondsLeft(redis, key) > TTL.toSeconds();
            assert provider.lock(job(TTL, Duration.ZERO)).isEmpty();
            lock.unlock();

            provider.lock(job(TTL, TTL.dividedBy(2))).orElseThrow().unlock();
            long left = secondsLeft(redis, key);
            assert 0 < left && left <= TTL.toSeconds() / 2 : left;
            new StringRedisTemplate(redis).delete(key);
        }
    }

    /** Locks again after an unlock has timed out. */
    private static void lateRelease(boolean renews) throws Exception {
        JedisConnectionFactory redis = jedis();
        assert redis.getTimeout() == 2000 : "the manual names this default";
        var registry = new RedisLockRegistry(redis, "app", TTL);
        if (renews) {
            registry.setRenewalTaskScheduler(new SimpleAsyncTaskScheduler());
        }
        Lock lock = registry.obtain("job");
        lock.lock();

        step("delay");
        try {
            lock.unlock();
            throw new AssertionError("the unlock was answered");
        } catch (DataAccessException _) {
            step("reconnect");
        }

        boolean locked = false;
        while (!locked) {
            try {
                locked = lock.tryLock();
            } catch (DataAccessException e) {
                System.err.println("the gateway has no new session yet: " + e);
            }
        }
        step("deliver");
    }

    /** Lettuce sends a command again if its connection closes before the reply. */
    private static void resentRelease(boolean safeUpdate) throws IOException {
        LockProvider provider = new RedisLockProvider.Builder(lettuce()).safeUpdate(safeUpdate).build();
        provider.lock(job(TTL, Duration.ZERO)).orElseThrow().unlock(); // loads the script
        SimpleLock lock = provider.lock(job(TTL, Duration.ZERO)).orElseThrow();

        step("lose replies");
        CompletableFuture<Void> unlocked = CompletableFuture.runAsync(lock::unlock);
        step("take over");
        unlocked.join();
    }

    private static void health() throws IOException {
        step("stop the cluster");
        assert Status.UP.equals(new DataRedisHealthIndicator(jedis()).health().getStatus());
        assert Status.UP.equals(new DataRedisReactiveHealthIndicator(lettuce()).health().block().getStatus());
    }
}

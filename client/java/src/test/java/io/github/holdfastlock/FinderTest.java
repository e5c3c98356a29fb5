package io.github.holdfastlock;

import static io.github.holdfastlock.Clock.MILLI;
import static io.github.holdfastlock.Clock.NEVER;
import static io.github.holdfastlock.Clock.SECOND;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/**
 * Each test is named after its rule. Times are virtual milliseconds, and each random pause is the middle of its range.
 * The host "a" leads to node 'a', and so on.
 */
class FinderTest {
    private final List<Finder.Session> sessions = new ArrayList<>();
    private Finder finder;
    private long now;
    private boolean urgent = true;
    private long deadline = NEVER;

    private static Endpoint name(char host) {
        return Endpoint.parse(String.valueOf(host));
    }

    private static Target target(char host) {
        return new Target(name(host), 0);
    }

    private void resolve(char host, int... ips) {
        finder.resolved(name(host),
                IntStream.of(ips).mapToObj(ip -> new InetSocketAddress("127.0.0." + ip, 1)).toList(), now);
    }

    private void members(String hosts) {
        finder.members(hosts.chars().mapToObj(host -> name((char) host)).toList());
    }

    /** Starts over with a client that has reached all its endpoints, and still has the given standby sessions. */
    private void client(String endpoints, String standbys, long spread) {
        now = 0;
        finder = new Finder(endpoints.chars().mapToObj(host -> name((char) host)).toList(), () -> 0.5);
        finder.leaderView(spread);
        for (char host : endpoints.toCharArray()) {
            resolve(host, host);
            finder.dialEnded(target(host), host);
        }
        sessions.clear();
        for (char host : standbys.toCharArray()) {
            sessions.add(new Finder.Session(target(host), host, true, false, NEVER, 0));
        }
    }

    private void searching(String endpoints, String standbys, long spread) {
        client(endpoints, standbys, spread);
        finder.beginSearch(now);
    }

    /** Returns what the finder plans next, and when. The followers answer their probes at once. */
    private String next() {
        while (now < 600 * SECOND) {
            Plan plan = finder.plan(new Finder.Status(sessions, urgent, deadline), now);
            var actions = new ArrayList<String>();
            for (Target each : plan.dial) {
                actions.add((each.former() ? "dial former " : "dial ") + each.name().host() + "'".repeat(each.index()));
            }
            plan.resolve.forEach(each -> actions.add("resolve " + each.host()));
            for (int index : plan.probe) {
                actions.add("probe " + (char) sessions.get(index).node());
                finder.followerView(sessions.get(index).node(), false, now);
            }
            if (!actions.isEmpty()) {
                return now / MILLI + ": " + String.join(", ", actions);
            }
            assertTrue(plan.wakeAt > now);
            now = plan.wakeAt;
        }
        return "nothing";
    }

    private void expect(String... plans) {
        for (String plan : plans) {
            assertEquals(plan, next());
        }
    }

    /** Expects the plans, after each of which the handshake with "a" fails. */
    private void expectFailing(String... plans) {
        for (String plan : plans) {
            expect(plan);
            finder.dialEnded(target('a'), 0);
            finder.failed(target('a'), now);
        }
    }

    @Test
    void searchDialsEveryAddressOnceWhateverTheFleet() {
        searching("abc", "", 2 * SECOND);
        resolve('a', 1, 2);
        finder.leaderNamed(name('x'), now);
        expect("0: dial a, dial b, dial c, dial a', dial x", "nothing");
    }

    @Test
    void searchProbesAgainOnlyAfterAnAnswer() {
        searching("abc", "b", 2 * SECOND);
        sessions.add(new Finder.Session(target('c'), 'c', true, true, NEVER, 0));
        expect("0: dial a, probe b", "400: probe b");
        finder.endSearch(now);
        assertFalse(next().contains("probe"));
    }

    @Test
    void searchKeepsEightHints() {
        searching("a", "", 0);
        "klmnopqr".chars().forEach(host -> finder.leaderNamed(name((char) host), now));
        finder.failed(target('m'), now);
        finder.leaderNamed(name('s'), now);
        finder.forget(name('k'));
        expect("0: dial a, dial l, dial n, dial o, dial p, dial q, dial r, dial s", "nothing");
    }

    @Test
    void backoffGrowsUntilThereIsNews() {
        searching("a", "", 2 * SECOND);
        expectFailing("0: dial a", "15: dial a", "45: dial a", "105: dial a", "180: dial a");
        now = 2 * SECOND;
        expectFailing("2000: dial a", "2300: dial a");
        finder.leaderNamed(name('a'), now);
        expectFailing("2320: dial a");
        finder.leaderNamed(name('a'), now);
        expectFailing("2395: dial a");
        finder.served();
        expectFailing("2395: dial a", "2410: dial a");
    }

    @Test
    void backoffDelaysTheProbeOfALeaderThatRedirected() {
        searching("ab", "ab", 0);
        finder.failed(target('a'), now);
        expect("0: probe b", "15: probe a");
    }

    @Test
    void spareEndsSoonAfterASessionFallsSilent() {
        searching("ab", "", 2 * SECOND);
        sessions.add(new Finder.Session(target('a'), 'a', false, true, 0, 0));
        sessions.add(new Finder.Session(target('b'), 'b', false, true, 100 * MILLI, 0));
        expect("400: dial a", "500: dial b");
    }

    @Test
    void spareLastsLongerOnASlowSession() {
        searching("ab", "", 2 * SECOND);
        sessions.add(new Finder.Session(target('a'), 'a', false, true, 0, 100 * MILLI));
        expect("0: dial b", "800: dial a");
    }

    @Test
    void spareFollowsAnIpToAnotherPosition() {
        searching("ab", "ab", 0);
        resolve('a', 1, 'a');
        expect("0: dial a, probe a, probe b");
    }

    @Test
    void balancerIsTheOnlyWayIn() {
        searching("a", "a", 0);
        expect("0: dial a, probe a");
        searching("ab", "a", 0);
        finder.dialEnded(target('b'), 'a');
        expect("0: dial a, dial b, probe a");
    }

    @Test
    void balancerIsDialedIfTheNamedLeaderIsOutOfReach() {
        for (char named : "xac".toCharArray()) {
            searching("abc", "ab", 0);
            finder.leaderNamed(name(named), now);
            assertFalse(next().contains("dial a"));
            now = 400 * MILLI;
            finder.leaderNamed(name(named), now);
            expect(named == 'c' ? "400: probe a, probe b" : "400: dial a, dial b, probe a, probe b");
        }
    }

    @Test
    void balancerIsDialedAgainOnceTheHintHasFailed() {
        searching("ab", "ab", 0);
        finder.failed(target('a'), now);
        finder.leaderNamed(name('x'), now);
        expect("0: dial x, probe b", "15: probe a");
        finder.failed(target('x'), now);
        expect("15: dial a");
    }

    @Test
    void balancerIsDialedAtARefill() {
        searching("ab", "ab", 0);
        now = 1900 * MILLI;
        expect("1900: probe a, probe b", "2000: dial a, dial b");
    }

    @Test
    void membersAreDialedAfterAnOrdinaryLeaderChangeWouldHaveEnded() {
        searching("a", "", SECOND);
        members("abc");
        expect("0: dial a", "3000: dial b, dial c");
    }

    @Test
    void membersOfTheLatestListCount() {
        searching("a", "", 0);
        members("abc");
        members("cd");
        expect("0: dial a", "1000: dial c, dial d");
    }

    @Test
    void membersNamedAsTheLeaderAreDialedAtOnceAndStay() {
        searching("a", "", 0);
        members("bc");
        resolve('b', 1, 2);
        finder.leaderNamed(name('b'), now);
        members("");
        expect("0: dial a, dial b, dial b'", "nothing");
    }

    @Test
    void membersGetNoRefillAndNoLookup() {
        client("a", "a", 0);
        members("b");
        resolve('b', 1, 2);
        resolve('b', 1);
        expect("nothing");
    }

    @Test
    void lastKnownAddressesStayMembersThroughListsAndRedirects() {
        searching("a", "", 0);
        members("bc");
        resolve('a', 1, 2);
        resolve('b', 3);
        "aabc".chars().forEach(host -> finder.notFound(name((char) host)));
        finder.leaderNamed(name('b'), now);
        members("");
        expect("0: dial a, dial b, dial a'", "100: dial former a, dial former a', dial former b", "nothing");
    }

    @Test
    void lastKnownAddressesGiveWayToAFreshAnswer() {
        searching("a", "", 0);
        finder.notFound(name('a'));
        resolve('a', 1);
        expect("0: dial a", "nothing");
        assertTrue(finder.isMember(new Target(name('a'), 0, true)));
    }

    @Test
    void lastKnownAddressesAreNotSparedByAStandbySession() {
        searching("a", "a", 0);
        finder.notFound(name('a'));
        expect("0: dial a, probe a", "400: probe a", "800: probe a", "1000: dial former a");
    }

    @Test
    void listenLastsOnlyWhileAnAnnouncementCanHelp() {
        urgent = false;
        searching("ab", "b", 60 * SECOND);
        expect("5000: dial a, probe b");
        searching("ab", "", SECOND);
        expect("0: dial a, dial b");
        searching("ab", "b", SECOND);
        finder.followerView('b', true, now);
        expect("0: dial a");
        searching("ab", "b", SECOND);
        deadline = 3 * SECOND;
        expect("1000: dial a, probe b");
    }

    @Test
    void refillSlowsDownAndLooksUpOnlyOnceTheClusterIsQuiet() {
        client("ab", "b", 0);
        finder.leaderNamed(name('x'), now);
        expectFailing("2000: dial a", "6000: dial a", "14000: dial a", "30000: dial a, resolve a",
                "62000: dial a, resolve a", "122000: dial a, resolve a");
        resolve('a', 1);
        expectFailing("124000: dial a");
        finder.leaderView(SECOND);
        finder.sessionEnded(now);
        expect("136000: dial a");
    }

    @Test
    void refillLooksUpANameThatHasShrunk() {
        client("a", "a", 0);
        resolve('a', 'a', 'b');
        resolve('a', 'a');
        expect("30000: resolve a");
    }

    @Test
    void refillNeedsStandbySessionsAndAKnownIp() {
        finder = new Finder(List.of(name('a'), name('b')), () -> 0.5);
        resolve('a', 1);
        expect("nothing");
        now = 0;
        finder.leaderView(0);
        finder.sessionEnded(now);
        expect("2000: dial a", "30000: resolve a, resolve b");
    }
}

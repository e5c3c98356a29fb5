// Calls the README's function "locked", or a control, and prints the harm done. KotlinTest compiles and runs it.

import io.github.holdfastlock.ClientClosedException
import io.github.holdfastlock.HoldfastClient
import java.util.concurrent.TimeUnit
import java.util.concurrent.atomic.AtomicInteger
import kotlinx.coroutines.*
import kotlinx.coroutines.future.await
import kotlinx.coroutines.future.future
import kotlinx.coroutines.test.runTest

typealias Recipe = suspend (key: String, work: suspend () -> Unit) -> Unit

val client: HoldfastClient = HoldfastClient.fromEnvironment()
val keys = List(100) { "key/$it" }
val running = AtomicInteger()
val overlaps = AtomicInteger()
val finished = AtomicInteger()

val recipes = mapOf<String, Recipe>(
    "locked" to { key, work -> client.locked(key) { work() } },
    "await" to { key, work -> client.lockAsync(key).await().use { work() } },
    "innerTimeout" to { key, work ->
        supervisorScope { client.withLockAsync(key) { future { work() }.orTimeout(20, TimeUnit.MILLISECONDS) }.await() }
    },
)

/** Work that does not notice a cancellation. */
fun block(millis: Long) {
    if (running.incrementAndGet() > 1) overlaps.incrementAndGet()
    Thread.sleep(millis)
    running.decrementAndGet()
    finished.incrementAndGet()
}

fun held(): Int = keys.count { client.holders(it).list().isNotEmpty() }

/** Each caller is cancelled after its grant, before its thread is free to resume it. */
fun leaveAtTheGrant(recipe: Recipe) = runBlocking {
    val callers = keys.map { key -> launch(start = CoroutineStart.UNDISPATCHED) { recipe(key) { awaitCancellation() } } }
    while (held() < keys.size) Thread.sleep(10)
    callers.forEach { it.cancel() }
}

/** Callers time out in the queue, at the grant and in their work, until 40 have worked. */
fun leaveBlockingWork(recipe: Recipe) = runBlocking(Dispatchers.Default) {
    repeat(8) { caller ->
        launch {
            while (finished.get() < 40) {
                runCatching { withTimeout(20L + 25 * caller) { recipe(keys[0]) { withContext(Dispatchers.IO) { block(150) } } } }
            }
        }
    }
}

fun crowd(recipe: Recipe) = runBlocking(Dispatchers.Default) {
    repeat(300) { launch { recipe(keys[0]) { block(20) } } }
}

/** The work starts a coroutine where the caller has a scope of its own. */
fun launchInTheWork() = runBlocking(Dispatchers.Default) {
    repeat(8) { client.locked(keys[0]) { launch(Dispatchers.IO) { block(150) } } }
}

/** Closing a client is the quickest way to lose its locks. */
fun loseTheLock() = runBlocking {
    val closing = HoldfastClient.fromEnvironment()
    val outcome = runCatching {
        closing.locked(keys[0]) { lock ->
            launch(Dispatchers.IO) { closing.close() }
            while (!lock.isExpiring()) delay(10)
        }
    }
    println(outcome)
}

/** Sixteen callers wait, and eight of them are cancelled when the input ends. */
fun halfLeaveOnInput(recipe: Recipe) = runBlocking(Dispatchers.Default) {
    val callers = List(16) { launch { recipe(keys[0]) { block(20) } } }
    withContext(Dispatchers.IO) { System.`in`.read() }
    callers.take(8).forEach { it.cancel() }
}

/** Eight callers run until SIGTERM. Their work blocks until the input ends, and then waits to be cancelled. */
fun serve(recipe: Recipe, prepare: (Job) -> Unit): Unit = runBlocking {
    val callers = launch(Dispatchers.IO, CoroutineStart.LAZY) {
        repeat(8) {
            launch {
                recipe(keys[0]) {
                    println("working")
                    System.`in`.read()
                    println("worked")
                    awaitCancellation()
                }
            }
        }
    }
    prepare(callers)
    callers.join()
    awaitCancellation()
}

/** Keeps the process alive after the manual's hook has given up, as a framework's slower hook would. */
fun addSlowHook(callers: Job) = Runtime.getRuntime().addShutdownHook(Thread {
    while (runCatching { client.holders(keys[0]) }.exceptionOrNull() !is ClientClosedException) Thread.sleep(100)
    println("closed")
    runBlocking { callers.join() }
})

fun main(args: Array<String>) {
    val recipe = recipes.getValue(args[0])
    println("started")
    when (args[1]) {
        "leaveAtTheGrant" -> leaveAtTheGrant(recipe)
        "leaveBlockingWork" -> leaveBlockingWork(recipe)
        "crowd" -> crowd(recipe)
        "launchInTheWork" -> launchInTheWork()
        "loseTheLock" -> loseTheLock()
        "halfLeaveOnInput" -> halfLeaveOnInput(recipe)
        "callOnce" -> println(runCatching { runBlocking { recipe(keys[0]) { block(1) } } })
        "serve" -> serve(recipe) { }
        "serveWithTheHook" -> serve(recipe) { client.closeOnShutdown(it) }
        "serveWithTwoHooks" -> serve(recipe) {
            client.closeOnShutdown(it)
            addSlowHook(it)
        }
        "runTest" -> runTest { recipe(keys[0]) { block(1) } }
    }

    // Releases go on in the background, and a failover's orphans end with their leases. A leaked lock is renewed.
    val deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(20)
    while (held() > 0 && System.nanoTime() < deadline) Thread.sleep(100)
    println("overlaps=$overlaps held=${held()} finished=$finished")
}

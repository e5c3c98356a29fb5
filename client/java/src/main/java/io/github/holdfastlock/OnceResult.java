package io.github.holdfastlock;

/**
 * What {@link HoldfastClient#once} has done.
 *
 * @param <T> the result of the work
 * @param ran whether this call has completed the job, instead of skipping it because of an earlier success
 * @param value what the work has returned, or null after a skip
 */
public record OnceResult<T>(boolean ran, T value) { }

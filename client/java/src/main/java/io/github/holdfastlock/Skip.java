package io.github.holdfastlock;

/** The reply that has ended a call of once without a run, and the time of its arrival (once-skip). */
record Skip(Reply.Completed reply, long receivedAt) { }

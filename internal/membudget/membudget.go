// Package membudget holds the rule of the memory budget that a restore and a rebuild share.
package membudget

// RestoreLimit returns the most bytes that a table may have with the locks of a backup. It exceeds the budget, because
// the backup of a full table must fit.
func RestoreLimit(budget int) int { return budget + budget/10 }

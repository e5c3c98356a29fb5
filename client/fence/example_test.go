package fence_test

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/client/fence"
)

func ExampleChecker() {
	var guard fence.Checker
	balance := 0
	set := func(token uint64, to int) error {
		return guard.Do(token, func() error { balance = to; return nil })
	}
	fmt.Println(set(33, 100))
	fmt.Println(set(34, 250)) // the next holder
	fmt.Println(set(33, 110)) // the first holder resumes after a pause
	fmt.Println(balance)
	// Output:
	// <nil>
	// <nil>
	// stale fencing token: got 33, already seen 34
	// 250
}

// One row per lock guards every write of a transaction:
//
//	CREATE TABLE fences (name TEXT PRIMARY KEY, token BIGINT NOT NULL DEFAULT 0);
//	INSERT INTO fences (name) VALUES ('settlement');
func ExampleWritten() {
	settle := func(ctx context.Context, db *sql.DB) error { // called by client.Do
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		// The row stays locked until the commit, so no other holder can interleave.
		err = fence.Written(tx.ExecContext(ctx,
			`UPDATE fences SET token = $1 WHERE name = 'settlement' AND token <= $1`, client.Token(ctx)))
		if err != nil {
			return err // matches fence.ErrStale if there is a newer holder
		}
		if _, err := tx.ExecContext(ctx, `UPDATE accounts SET balance = balance + pending, pending = 0`); err != nil {
			return err
		}
		return tx.Commit()
	}
	_ = settle
}

func ExampleSlots() {
	var guard fence.Slots
	write := func() error { return nil }
	fmt.Println(guard.Do(1, 34, write))
	fmt.Println(guard.Do(0, 33, write)) // an older token, but another slot
	fmt.Println(guard.Do(0, 35, write)) // the next holder of slot 0
	fmt.Println(guard.Do(0, 33, write)) // its predecessor resumes after a pause
	// Output:
	// <nil>
	// <nil>
	// <nil>
	// stale fencing token: got 33, already seen 35
}

func ExampleRWChecker() {
	var guard fence.RWChecker
	access := func() error { return nil }
	fmt.Println(guard.Read(34, access))
	fmt.Println(guard.Read(33, access))  // readers do not reject each other
	fmt.Println(guard.Write(32, access)) // a writer from before both readers
	fmt.Println(guard.Write(35, access))
	fmt.Println(guard.Read(34, access)) // a reader from before that writer
	// Output:
	// <nil>
	// <nil>
	// stale fencing token: got 32, already seen 34
	// <nil>
	// stale fencing token: got 34 for a read, already seen 35 for a write
}

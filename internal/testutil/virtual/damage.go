package virtual

import (
	"reflect"
	"sync"
	"testing/synctest"
)

// The methods in this file change a running node's lock table as faulty memory would: without a log entry, and without
// updating an index. They use reflection, so that package fsm needs no way to do that.

// DamageKey flips a bit in the first byte of a held key.
func (n *Node) DamageKey(key string) {
	n.c.t.Helper()
	n.damageGrant(key, func(shard, row reflect.Value) {
		text := field(field(shard, "text").Elem(), "buf").Bytes()
		text[field(row, "keyAt").Uint()] ^= 1
	})
}

// DamageGrant flips a bit in the "token" or the "deadline" of a held key.
func (n *Node) DamageGrant(key, name string, bit int) {
	n.c.t.Helper()
	n.damageGrant(key, func(_, row reflect.Value) { flip(field(row, name), bit) })
}

// DamageState flips a bit in the table's "clock" or "lastToken".
func (n *Node) DamageState(name string, bit int) {
	n.c.t.Helper()
	n.damage(func(state reflect.Value) { flip(field(state, name), bit) })
}

func (n *Node) damageGrant(key string, change func(shard, row reflect.Value)) {
	n.c.t.Helper()
	n.damage(func(state reflect.Value) {
		for _, pointer := range field(state, "shards").Seq2() {
			if pointer.IsNil() {
				continue
			}
			shard := pointer.Elem()
			keys := field(shard, "keys").String()
			for _, row := range field(shard, "rows").Seq2() {
				if keys[field(row, "keyAt").Uint():][:field(row, "keyLen").Uint()] == key {
					change(shard, row)
					return
				}
			}
		}
		n.c.t.Fatalf("%s has no grant of %q", n.ID, key)
	})
}

func (n *Node) damage(change func(state reflect.Value)) {
	n.c.t.Helper()
	synctest.Wait() // views are read without the mutex
	table := reflect.ValueOf(n.Parts().Cluster.Table()).Elem()
	mu := field(table, "mu").Addr().Interface().(*sync.RWMutex)
	mu.Lock()
	defer mu.Unlock()
	change(field(table, "state"))
}

// field returns an unexported field of a struct as a settable value.
func field(v reflect.Value, name string) reflect.Value {
	f := v.FieldByName(name)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()
}

func flip(v reflect.Value, bit int) {
	if v.CanInt() {
		v.SetInt(v.Int() ^ 1<<bit)
	} else {
		v.SetUint(v.Uint() ^ 1<<bit)
	}
}

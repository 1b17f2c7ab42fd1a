package storesql

import (
	"database/sql"
	"reflect"
	"runtime"
	"sync"
	"time"
	"weak"
)

// askAgainAfter is how long a running program takes to notice a migration by another.
const askAgainAfter = time.Minute

// OptionalColumns remembers which databases have the columns of an optional migration, so that no message pays a round trip
// for the question. A process may use several databases, so it has an answer for each pool and table. The zero value is
// ready, and safe for concurrent use.
type OptionalColumns[Pool any] struct {
	pools sync.Map // of weak.Pointer[Pool] to a *sync.Map of tables to their columnsAnswer
}

type columnsAnswer struct {
	exist bool
	at    time.Time
}

// Exist returns the last answer for this pool and table, or else calls ask. Nothing is remembered for a nil pool.
func (c *OptionalColumns[Pool]) Exist(pool *Pool, table string, ask func() (bool, error)) (bool, error) {
	answers := c.answersOf(pool)
	if stored, known := answers.Load(table); known {
		if last := stored.(columnsAnswer); last.exist || time.Since(last.at) < askAgainAfter {
			return last.exist, nil
		}
	}
	exist, err := ask()
	if err != nil {
		return false, err
	}
	answers.Store(table, columnsAnswer{exist, time.Now()})
	return exist, nil
}

// NoteMissing corrects the answer after a statement has missed the columns, as when an older backup was restored.
func (c *OptionalColumns[Pool]) NoteMissing(pool *Pool, table string) {
	c.answersOf(pool).Store(table, columnsAnswer{at: time.Now()})
}

// Forget drops all answers. Call it after this process has changed tables.
func (c *OptionalColumns[Pool]) Forget() { c.pools.Clear() }

func (c *OptionalColumns[Pool]) answersOf(pool *Pool) *sync.Map {
	if pool == nil {
		return new(sync.Map)
	}
	key := weak.Make(pool)
	if answers, known := c.pools.Load(key); known {
		return answers.(*sync.Map)
	}
	answers, known := c.pools.LoadOrStore(key, new(sync.Map))
	if !known {
		runtime.AddCleanup(pool, c.pools.Delete, any(key))
	}
	return answers.(*sync.Map)
}

// maxWrappers bounds the search of [PoolOf], since wrappers may point at each other.
const maxWrappers = 4

// PoolOf returns the pool behind a *sql.Tx, a *sql.Conn or a wrapper that embeds one, as those of ORMs do. It returns nil
// for anything else. database/sql has no method for this, so it reads the field. Use the result only to tell pools apart.
func PoolOf(handle any) *sql.DB { return poolIn(reflect.ValueOf(handle), maxWrappers) }

func poolIn(v reflect.Value, wrappers int) *sql.DB {
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	v = reflect.Indirect(v)
	if v.Kind() != reflect.Struct || wrappers < 0 {
		return nil
	}
	isStandard := v.Type() == reflect.TypeFor[sql.Tx]() || v.Type() == reflect.TypeFor[sql.Conn]()
	for i := range v.NumField() {
		field := v.Field(i)
		if isStandard && field.Type() == reflect.TypeFor[*sql.DB]() {
			return (*sql.DB)(field.UnsafePointer())
		}
		if isStandard || !v.Type().Field(i).Anonymous {
			continue
		}
		if pool := poolIn(field, wrappers-1); pool != nil {
			return pool
		}
	}
	return nil
}

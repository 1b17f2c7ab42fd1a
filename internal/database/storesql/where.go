package storesql

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

// Dialect holds the SQL fragments that differ between databases. Each text has %d for the number of its
// parameter.
type Dialect struct {
	Param string
	Ago   string // the time that many microseconds ago
	HasID string // that the column id is in a list

	// List makes the parameter of HasID.
	List func(ids []string) any
}

// Where is a condition whose terms must all hold.
type Where struct {
	Args []any

	dialect Dialect
	terms   []string
	limit   int
}

// Rows selects rows of the outbox by everything but their state, and by these terms.
func (d Dialect) Rows(f store.Filter, terms ...string) *Where {
	c := d.newClause(f.IDs, f.Limit)
	c.And(terms...)
	c.Equal("destination", f.Destination)
	if f.NoDestination {
		c.And("destination = ''")
	}
	if f.Holding {
		c.And("holds")
	}
	c.Equal("class", string(f.Class))
	c.Equal("type", f.Type)
	c.Age("created_at", f.Before, f.Since)
	if f.After > 0 {
		c.andParam("seq > "+d.Param, f.After)
	}
	return c
}

// Asides selects messages that are set aside.
func (d Dialect) Asides(f store.AsideFilter) *Where {
	c := d.newClause(f.IDs, f.Limit)
	c.Equal("consumer", f.Consumer)
	c.Equal("queue", f.Queue)
	c.Equal("reason", f.Reason)
	c.Equal("type", f.Type)
	c.Age("at", f.Before, f.Since)
	return c
}

func (d Dialect) newClause(ids []string, limit int) *Where {
	c := &Where{dialect: d, terms: []string{"true"}, limit: 1000}
	if limit > 0 {
		c.limit = limit
	}
	if len(ids) > 0 {
		c.andParam(d.HasID, d.List(ids))
	}
	return c
}

// IDs drops invalid row ids, which would fail a statement.
func IDs(ids []string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return !store.IsID(id) })
}

// And adds terms without parameters.
func (c *Where) And(terms ...string) { c.terms = append(c.terms, terms...) }

// Equal compares a column with a text, unless that is empty.
func (c *Where) Equal(column, text string) {
	if text != "" {
		c.andParam(column+" = "+c.dialect.Param, store.Text(text))
	}
}

// Age bounds how long ago the time in a column is. 0 is no bound.
func (c *Where) Age(column string, least, most time.Duration) {
	if least > 0 {
		c.andParam(column+" < "+c.dialect.Ago, least.Microseconds())
	}
	if most > 0 {
		c.andParam(column+" > "+c.dialect.Ago, most.Microseconds())
	}
}

func (c *Where) andParam(term string, arg any) {
	c.Args = append(c.Args, arg)
	c.And(fmt.Sprintf(term, len(c.Args)))
}

// OrderBy returns the end of a SELECT: the condition, the order and the limit.
func (c *Where) OrderBy(columns string) string {
	return fmt.Sprintf(" WHERE %s ORDER BY %s LIMIT %d", strings.Join(c.terms, " AND "), columns, c.limit)
}

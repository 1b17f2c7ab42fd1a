package app

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/database/schema"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/store"
)

// optionalIfFromDatabaseURL wraps the probe of a database that only DATABASE_URL names. That may be another program's
// database, so a failure becomes a note in the facts, and does not fail the command.
//
// If the database is the only source, it must answer. Even then, the absence of Holdfast's tables is only a note.
func (c GatherConfig) optionalIfFromDatabaseURL(database sourceProbe) sourceProbe {
	if !c.StoreOptional {
		return database
	}
	isOnlySource := c.Management+c.Broker.URL+c.Prometheus+c.FailureStore.URL == "" && len(c.Manifests) == 0
	optional := database
	optional.auxiliary = true
	optional.run = func(ctx context.Context) (func(*doctor.Facts), error) {
		fill, err := database.run(ctx)
		if err == nil {
			err = whyNotHoldfasts(fill)
		}
		if errors.Is(err, schema.ErrAbsent) {
			err = errors.New("it has none of Holdfast's tables")
		} else if err == nil || isOnlySource { // a success, or a failure that must fail the command
			return fill, err
		}
		why := strings.Join(strings.Fields(err.Error()), " ") // on one line
		return func(f *doctor.Facts) {
			f.Blind = append(f.Blind, fmt.Sprintf("the database in DATABASE_URL: %s. If Holdfast uses it, name it in HOLDFAST_STORE", why))
		}, nil
	}
	return optional
}

// whyNotHoldfasts takes the result of a database's probe, and returns an error if Holdfast's tables are absent or this
// user may not read them. Outdated tables still show that Holdfast uses the database.
func whyNotHoldfasts(fill func(*doctor.Facts)) error {
	var f doctor.Facts
	fill(&f)
	if f.Failures != nil || f.Store == nil { // it has a failure store, or is meant to get one
		return nil
	}
	if errors.Is(f.Store.Err, schema.ErrAbsent) || errors.Is(f.Store.Err, store.ErrRefused) {
		return f.Store.Err
	}
	return nil
}

package app

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/database/schema"
	"github.com/holdfast-mq/holdfast/store"
)

// optionalIfGuessed keeps a database that nobody chose from failing the command. If it is the only source, it must answer.
func (c GatherConfig) optionalIfGuessed(database sourceProbe) sourceProbe {
	if !c.StoreOptional {
		return database
	}
	alone := c.Management+c.Broker.URL+c.Prometheus+c.FailureStore.URL == "" && len(c.Manifests) == 0
	optional := database
	optional.auxiliary = true
	optional.run = func(ctx context.Context) (func(*doctor.Facts), error) {
		fill, err := database.run(ctx)
		if err == nil {
			err = whyNotHoldfasts(fill)
		}
		if errors.Is(err, schema.ErrAbsent) {
			err = errors.New("it has none of Holdfast's tables")
		} else if err == nil || alone {
			return fill, err
		}
		why := strings.Join(strings.Fields(err.Error()), " ")
		return func(f *doctor.Facts) {
			f.Blind = append(f.Blind, fmt.Sprintf("the database in DATABASE_URL: %s. If Holdfast uses it, name it in HOLDFAST_STORE", why))
		}, nil
	}
	return optional
}

// whyNotHoldfasts returns nil if a probe has seen tables of Holdfast, even outdated ones.
func whyNotHoldfasts(fill func(*doctor.Facts)) error {
	var f doctor.Facts
	fill(&f)
	if f.Failures == nil && f.Store != nil && (errors.Is(f.Store.Err, schema.ErrAbsent) || errors.Is(f.Store.Err, store.ErrRefused)) {
		return f.Store.Err
	}
	return nil
}

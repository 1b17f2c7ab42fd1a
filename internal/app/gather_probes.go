package app

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
)

// ServiceConfig describes a service, in addition to the [Config] of its broker.
type ServiceConfig struct {
	// Queues are those that it consumes, and Rungs is its backoff schedule.
	Queues []string
	Rungs  []time.Duration

	// Stored reads a second copy of the password, either plain or within an AMQP URL. It may be nil.
	Stored func() (string, error)
}

// loginProbe logs in as the service does. A refused login is a fact, not an error. If queues are named, this probe
// alone counts as an answer: a service's user seldom has the tag that the management API requires.
func (c GatherConfig) loginProbe() sourceProbe {
	at, _ := parseAMQP(rotation.Latest(c.Broker.URL))
	asked := len(c.Service.Queues) > 0
	return sourceProbe{source: doctor.SourceService, name: "the login of user " + at.user, auxiliary: !asked, run: func(ctx context.Context) (func(*doctor.Facts), error) {
		s := &doctor.ServiceFacts{
			User: at.user, VHost: at.vhost, Queues: c.Service.Queues, Rungs: c.Service.Rungs,
			Namespace: c.Broker.Namespace, SharedParked: c.Broker.SharedParked,
		}
		var blind []string
		if c.Service.Stored != nil {
			stored, err := c.Service.Stored()
			if err != nil {
				blind = append(blind, "the second copy of the password: "+err.Error())
			}
			s.Stored = err == nil
			s.StoredDiffers = s.Stored && !samePassword(at.password, stored)
		}
		var cluster string
		cluster, s.Login = c.login(ctx)
		if errors.Is(s.Login, broker.ErrConfig) || asked && errors.Is(s.Login, broker.ErrUnreachable) {
			return nil, s.Login
		}
		return func(f *doctor.Facts) {
			f.Service = s
			f.Blind = append(f.Blind, blind...)
			if f.RabbitMQ == nil {
				return
			}
			if err := checkSameCluster(f.RabbitMQ, cluster); err != nil {
				f.Blind = append(f.Blind, "the broker's queues: "+err.Error())
			}
		}, nil
	}}
}

// login also returns the name of the broker's cluster, if that is known.
func (c GatherConfig) login(ctx context.Context) (cluster string, err error) {
	b, err := c.Open(ctx, c.Broker)
	if err != nil {
		return "", err
	}
	defer func() { _ = b.Close() }()
	authenticator, ok := b.(broker.Door)
	if !ok {
		return "", errors.New("this driver cannot try a login")
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	if err := authenticator.Login(ctx); err != nil {
		return "", classifyTimeout(ctx, err)
	}
	return clusterNameOf(ctx, b), nil
}

// samePassword compares in constant time, and keeps neither password.
func samePassword(password, stored string) bool {
	stored = strings.TrimRight(stored, "\r\n") // of a file
	if at, isURL := parseAMQP(stored); isURL {
		stored = at.password
	}
	a, b := sha256.Sum256([]byte(password)), sha256.Sum256([]byte(stored))
	return subtle.ConstantTimeCompare(a[:], b[:]) == 1
}

// databaseProbe asks an outbox, an inbox, what is set aside, and a failure store.
func (c GatherConfig) databaseProbe() sourceProbe {
	name := c.Store.displayName()
	return sourceProbe{source: doctor.SourceStore, name: "the database " + name, run: func(ctx context.Context) (func(*doctor.Facts), error) {
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		if err := c.Store.checkExists(); err != nil {
			return nil, err
		}
		s, err := c.OpenStore(ctx, c.Store)
		if err != nil {
			return nil, classifyTimeout(ctx, err)
		}
		defer s.Close()
		facts, err := doctor.LookAtStore(ctx, s, name)
		if err != nil {
			return nil, classifyTimeout(ctx, err)
		}
		if c.Store.IsMySQL() {
			return fillFromMySQL(facts), nil
		}
		return c.gatherFailureStore(ctx, s, facts), nil
	}}
}

func fillFromMySQL(tables *doctor.StoreFacts) func(*doctor.Facts) {
	return func(f *doctor.Facts) {
		f.Store = tables
		f.Blind = append(f.Blind, "open transactions in "+tables.Name+" (HF106): on MySQL, an administrator finds them in information_schema.innodb_trx")
	}
}

// prometheusProbe asks a Prometheus what it has loaded and what it scrapes.
func (c GatherConfig) prometheusProbe() sourceProbe {
	return sourceProbe{source: doctor.SourcePrometheus, name: "the Prometheus at " + address.Of(c.Prometheus, "an address that cannot be read"), run: func(ctx context.Context) (func(*doctor.Facts), error) {
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		facts, err := doctor.LookAtPrometheus(ctx, c.Prometheus)
		if err != nil {
			return nil, classifyTimeout(ctx, err)
		}
		return func(f *doctor.Facts) { f.Prometheus = facts }, nil
	}}
}

package app

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// ServiceConfig describes the service whose setup the doctor checks, in addition to the [Config] of its broker.
type ServiceConfig struct {
	// Queues are those that it consumes. Rungs are the delays of its backoff, each of which has a delay queue.
	Queues []string
	Rungs  []time.Duration

	// Stored reads a second copy of the service's password, so that the doctor can tell whether the two differ. The
	// copy is either plain or within an AMQP URL. Stored may be nil.
	Stored func() (string, error)
}

// loginProbe logs in to RabbitMQ as the service does. A refused login is a fact for the doctor to report, not an error
// of the probe.
func (c GatherConfig) loginProbe() sourceProbe {
	login, _ := parseAMQP(rotation.Latest(c.Broker.URL)) // the URL may come from a file whose password rotates
	// If queues are named, this probe alone is enough for Gather to succeed, because a service's user seldom has the tag
	// that the management API requires.
	namesQueues := len(c.Service.Queues) > 0
	return sourceProbe{source: doctor.SourceService, name: "the login of user " + login.user, auxiliary: !namesQueues, run: func(ctx context.Context) (func(*doctor.Facts), error) {
		service := &doctor.ServiceFacts{
			User: login.user, VHost: login.vhost, Queues: c.Service.Queues, Rungs: c.Service.Rungs,
			Namespace: c.Broker.Namespace, SharedParked: c.Broker.SharedParked,
		}
		var blind []string // what could not be checked
		if c.Service.Stored != nil {
			secondCopy, err := c.Service.Stored()
			if err != nil {
				blind = append(blind, "the second copy of the password: "+err.Error())
			}
			service.Stored = err == nil // there is a second copy to compare with
			service.StoredDiffers = service.Stored && !samePassword(login.password, secondCopy)
		}
		var cluster string
		cluster, service.Login = c.login(ctx) // Login is nil if it has succeeded
		isNeededButDown := namesQueues && errors.Is(service.Login, broker.ErrUnreachable)
		if errors.Is(service.Login, broker.ErrConfig) || isNeededButDown {
			return nil, service.Login
		}
		return func(f *doctor.Facts) {
			f.Service = service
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

// login tries the broker's login, and returns the name of the cluster, or "" if that is not known.
func (c GatherConfig) login(ctx context.Context) (cluster string, err error) {
	b, err := c.Open(ctx, c.Broker)
	if err != nil {
		return "", err
	}
	defer func() { _ = b.Close() }()
	authenticator, ok := b.(broker.LoginChecker) // a driver that can try its login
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
	stored = strings.TrimRight(stored, "\r\n") // a file usually ends with a line break
	if parsed, isURL := parseAMQP(stored); isURL {
		stored = parsed.password
	}
	// Hashes have equal lengths, without which ConstantTimeCompare returns early.
	a, b := sha256.Sum256([]byte(password)), sha256.Sum256([]byte(stored))
	return subtle.ConstantTimeCompare(a[:], b[:]) == 1
}

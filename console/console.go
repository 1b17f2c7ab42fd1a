package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/apirevision"
	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
	"github.com/holdfast-mq/holdfast/store"
)

// Config says what a console shows, and to whom. Only Store is required.
type Config struct {
	Store *failures.Store

	// Name tells this console from others, as in "production".
	Name string

	// TraceURL turns a message's traceparent header into a link to a tracing tool. It may be empty.
	TraceURL TraceURL

	// Access says who may use it. If it names no way to sign in, the console only answers requests from this machine.
	// They must also come from the user who runs it or, on Linux, from root or a member of the group holdfast.
	//
	// Other systems, and WSL, cannot tell who connects. At the first request, the console then puts a key into a file in
	// its user's state folder, and gives Logger a link that signs one browser in. holdfast login prints another.
	Access Access

	// OwnerKey is that key. Leave it nil: only holdfast serve sets it, to keep one key when it replaces its console.
	OwnerKey *ownerkey.Key

	// Brokers let the console read and resume held messages. Their numbers, like backlogs and consumers, come from the
	// records of holdfast serve.
	Brokers []Broker

	// PollQueues is [failures.Server.PollQueues] of a server in this process, with which pages ask for current numbers.
	// It may be nil. The numbers are then as old as serve's last poll, which is usually up to 15 seconds.
	PollQueues func(ctx context.Context, maxAge time.Duration)

	// Look returns the result of the doctor's last poll. The doctor checks a broker for settings and states that lose
	// or delay messages. Look must not block, and may be nil.
	Look func() Look

	// WriteError is [failures.Server.WriteError] of a server in this process. While it returns an error, each page
	// shows that error, and no page says that all is well. It may be nil.
	WriteError func() error

	// Outbox is a service's database, with its outbox and the messages that its consumers have set aside. It may be
	// nil.
	Outbox Outbox

	// Logger gets errors, and failed attempts to sign in. It may be nil.
	Logger *slog.Logger

	// Mirror is set if Store is only a temporary copy, which this mirror fills with messages that stay on the broker.
	// ServeConfig then returns a configuration file with which holdfast serve would store them for good. It may be nil.
	Mirror      *failures.Mirror
	ServeConfig func() string
}

// Broker is one of the brokers whose failed messages the store takes.
type Broker struct {
	Name   string // as in [failures.Broker]
	Driver broker.Sifter
	Queues []string // the source queues: those that services consume

	// Rules looks up the broker's rules that may drop or refuse messages in a queue, as in [failures.Broker].
	Rules func(ctx context.Context, queue string) failures.QueueRules

	// Look returns the last poll of this broker, and must not block. If some broker has one, [Config].Look is not used.
	Look func() Look
}

// Look is the result of the doctor's last poll of one broker.
type Look struct {
	Broker string
	VHost  string        // on RabbitMQ
	Facts  *doctor.Facts // nil before the first poll
	Report doctor.Report
	Err    error // why the latest poll has failed; Facts and Report are then older

	// Sources are the source queues that the poll has found, in addition to [Broker].Queues.
	Sources []string

	// Untaken are the failure queues whose messages stay on the broker.
	Untaken []Untaken

	// Refused are queues that serve should move into the store, but leaves alone because it has found live work in them.
	Refused []string

	// Unlisted says why Sources or Untaken may be incomplete.
	Unlisted error

	// Unwatched has sentences that say which queues serve does not watch, so that they have no state. OnlyWatches is
	// true if serve only raises alarms, and moves no messages into the store.
	Unwatched   []string
	OnlyWatches bool
}

// Outbox is a *postgres.Store, a *mysql.Store or a *sqlite.Store.
type Outbox interface {
	store.Outbox
	store.SetAsides
}

// console is what all requests share. Each [requestContext] embeds it.
type console struct {
	Config
	copyID          string // random; tells this temporary copy from an earlier one
	auth            *authenticator
	teams           *teams.Index                    // finds the team that owns a queue
	cachedSpellings atomic.Pointer[loadedSpellings] // the names by which each queue is known
	counted         countedResults                  // see [route.atOneMoment]
	notifier        *changeNotifier                 // tells open pages when to refresh
	searches        runningSearches                 // those that users can follow and stop
	reports         *reportReceiver                 // takes the reports of consumers
	retrying        retryingCache                   // caches the searches of delay queues

	heldReads   failed.Cache[heldReadKey] // caches the reads of hold queues
	replayLocks replayLocks               // keep two simultaneous presses of Replay from making two plans

	lastForms sync.Map // the name of the memo of each user's last form, by userKey: see [requestContext.runNew]

	suspects sync.Map // caches the checks for a message that blocks a queue: incident.Source to cachedSuspects
}

// Handler returns a console. It returns an error if the configuration can never work, and connects to nothing.
// Its content security policy forbids frames, inline code and other hosts, and it refuses changes that other sites request.
func Handler(config Config) (http.Handler, error) { return handlerOf(config, routes()) }

func handlerOf(config Config, table []route) (http.Handler, error) {
	if config.Store == nil {
		return nil, errors.New("console: Config.Store is required")
	}
	if err := config.Access.Check(); err != nil {
		return nil, fmt.Errorf("console: %w", err)
	}
	if err := config.TraceURL.Check(); err != nil {
		return nil, fmt.Errorf("console: Config.TraceURL %w", err)
	}
	config.Logger = cmp.Or(config.Logger, slog.New(slog.DiscardHandler))
	if config.Look == nil {
		config.Look = func() Look { return Look{} }
	}
	c := &console{Config: config, auth: &authenticator{Access: config.Access, memos: config.Store.Memos, logger: config.Logger}}
	c.auth.ownerKey = cmp.Or(config.OwnerKey, ownerkey.New(ownerkey.Folder(os.Getenv)))
	c.auth.local = localUsers{owner: os.Geteuid(), group: localGroup}
	// Access.Check has already found that there are no errors.
	c.teams = c.Access.indexTeams(&configErrors{})
	c.warnOfLikelyMistakesInAccess()
	c.reports = newReportReceiver(c.Store.SourceQueues(), c.Logger)
	c.notifier = &changeNotifier{store: c.Store, lookSummary: c.lookSummary, mirror: c.Mirror, cannotWrite: c.cannotWriteIncident}

	const asPage, asAPI = false, true
	mux := http.NewServeMux()
	if c.Mirror != nil {
		c.copyID = rand.Text()
		table = append(table, temporaryCopyRoutes()...)
	}
	for _, r := range table {
		if r.servesHTML {
			// {$} keeps the overview from matching every path.
			mux.Handle(r.method+" /"+cmp.Or(r.path, "{$}"), c.serve(r, asPage))
		}
		if r.servesAPI {
			mux.Handle(r.method+" /"+r.apiPath(), c.serve(r, asAPI))
		}
	}
	mux.Handle("/", c.serve(notFoundRoute, asPage))
	mux.Handle("/"+apiPrefix, c.serve(notFoundRoute, asAPI))

	origins := http.NewCrossOriginProtection()
	if origin := config.Access.origin(); origin != "" {
		if err := origins.AddTrustedOrigin(origin); err != nil {
			return nil, fmt.Errorf("console: the public URL: %w", err)
		}
	}
	return withCommonHeaders(origins.Handler(mux)), nil
}

const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; frame-ancestors 'none'; base-uri 'none'"

// withCommonHeaders sets the headers that every response has. It also makes the request's path begin with a slash.
func withCommonHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		apirevision.Set(h)
		r = r.Clone(r.Context())
		if !strings.HasPrefix(r.URL.Path, "/") { // the prefix was stripped with its slash
			r.URL.Path = "/" + r.URL.Path
			r.URL.RawPath = ""
		}
		next.ServeHTTP(w, r)
	})
}

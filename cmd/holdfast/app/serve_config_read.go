package app

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/console"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/rules/teams"
)

// This file reads serve's YAML file. Each read function reports a mistake through its [settings.Value] and goes on, so
// that the user sees all mistakes at once, each with its line. The comments in each [settings.Fields] are what
// docs/reference/settings.md says about those settings.

// brokerNamePattern matches a plain name, and also ENTRY.HOST as [brokerNameForHost] makes it. So a virtual host that a
// pattern has found can later get an entry of its own, and keep its name.
var brokerNamePattern = regexp.MustCompile(`^[a-z][a-z0-9_-]{0,62}(\.[a-z0-9_-]{1,63}|\.[a-z0-9_-]{1,48}\.[0-9a-f]{8})?$`)

// Read fills c from a file, as far as it can, and returns all mistakes.
func (c *ServeConfig) Read(file *settings.File, content []byte) error {
	accessRules := teamsAndConsole{config: c}
	c.Policy = &failures.Policy{}
	mistakes := file.Read(content, settings.Fields{ // at the top level
		// The database of the failure store. A change needs a restart.
		"store": c.readStore,
		// The headers in which your own retry code records a failure.
		"headers": c.readHeaders,
		// The brokers, by names of lower-case letters, digits, `-` and `_`. Do not rename one: its stored messages keep
		// the name, and cannot be replayed while no broker has it.
		"brokers": func(v settings.Value) {
			v.Each(func(name string, key, v settings.Value) {
				if !brokerNamePattern.MatchString(name) {
					key.Fail("must have names of up to 63 lower-case letters, digits, - and _, with a letter first")
				}
				b := c.Broker(Named{Name: name, Where: key.Where()})
				b.read(v)
			})
		},
		// A list of patterns for the routing keys of messages that carry a secret, or `queue:NAME` for a whole queue.
		// Such messages are dropped instead of stored.
		"sensitive_keys": func(v settings.Value) { c.Policy.SensitiveKeys = ReadSensitiveKeys(v) },
		// How long the store keeps messages.
		"retention": func(v settings.Value) { readRetention(v, &c.Policy.KeepClosed, &c.Policy.KeepWaiting) },
		// Values that lists, pages and searches do not show. Headers with credentials are hidden without it.
		"hide": func(v settings.Value) { readHiding(v, &c.Policy.Hide) },
		// Sign-in, roles and the appearance of the console.
		"console": accessRules.readConsole,
		// The teams that own queues, by name.
		"teams": accessRules.readTeams,
		// Where notifications go.
		"webhook": func(v settings.Value) { c.Webhook = readWebhook(v) },
		// With `true`, a second person must approve each replay or discard. It needs a way to sign in.
		"approval": func(v settings.Value) { c.Policy.Approval = v.Bool() },
		// Serve refuses a file that drops a rule or a team, shortens a retention, or gives a broker's name to another
		// broker. Its error prints this setting, with a code that accepts exactly that change, once.
		"accept_weakening": func(v settings.Value) { c.Policy.AcceptWeakening = strings.TrimSpace(v.Text()) },
		// How long a serve may be silent before another continues its plans: `1s` to `10m`. The default is `15s`.
		"lease": func(v settings.Value) { c.Lease = v.Duration(time.Second, 10*time.Minute) },
		// A fixed name for the queue on which consumers report the results of replays, so that `holdfast provision` can
		// create it: up to 32 lower-case letters and digits. The default is random. Each store needs its own. Stop
		// every serve before you change it.
		"receipt_queue": func(v settings.Value) {
			c.ReceiptQueue = v.Text()
			if err := broker.CheckReceiptQueue(c.ReceiptQueue); err != nil { // package broker calls a receipt queue a box
				v.Fail("%v", err)
			}
		},
	})
	return errors.Join(mistakes, accessRules.combineAndCheck())
}

// StoreIn returns the store that serve's file names, for other commands. It ignores mistakes in the rest of the file,
// such as secrets that only serve has. It fails if it cannot tell which store is meant.
func StoreIn(file *settings.File) (StoreConfig, error) {
	if file.Name == "" {
		return StoreConfig{}, nil
	}
	content, err := settings.Load(file.Name)
	if err != nil {
		return StoreConfig{}, err
	}
	var c ServeConfig
	if err := c.Read(file, content); errors.Is(err, settings.ErrSyntax) || errors.Is(err, settings.ErrEmpty) { // serve reports the other mistakes
		return StoreConfig{}, err
	}
	if c.Store.URL == invalidURL { // the file has store.url, but its value could not be read
		c.Store.URL = ""
		return c.Store, errors.New("store.url is empty, or names a variable or a file that this command does not have")
	}
	return c.Store, nil
}

// ConfigIn returns as much of serve's file as another command can read. It ignores mistakes, which serve reports.
func ConfigIn(file *settings.File) *ServeConfig {
	c := &ServeConfig{}
	if info, err := os.Stat(file.Name); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		return c
	}
	if content, err := settings.Load(file.Name); err == nil {
		_ = c.Read(file, content)
	}
	return c
}

func (c *ServeConfig) readStore(v settings.Value) {
	c.Store.read(v)
	if err := c.Store.CheckForFailureStore(); err != nil {
		v.Fail("cannot be used: %v", err)
	}
}

func (c *StoreConfig) read(v settings.Value) {
	v.Fields(settings.Fields{ // under store and brokers.NAME.inboxes[].store
		// The database, as a secret. The failure store needs `postgres://…` or `sqlite:FILE`, and its default is
		// $HOLDFAST_STORE, or else $DATABASE_URL.
		"url": func(v settings.Value) { c.URL = cmp.Or(v.Secret(), invalidURL) },
		// The schema of the tables on PostgreSQL. The default is `holdfast`.
		"schema": func(v settings.Value) { c.Schema = v.Text() },
		// A prefix for the tables' names.
		"prefix": func(v settings.Value) { c.Prefix = v.Text() },
	})
	// An empty URL gets a default later, and v.Secret has reported the mistake behind invalidURL.
	if _, err := c.backend(); err != nil && c.URL != "" && c.URL != invalidURL {
		v.Fail("cannot be used: %v", err)
	}
}

func (b *ServedBroker) read(v settings.Value) {
	v.Fields(settings.Fields{ // under brokers.NAME
		// The broker's URL, as a secret. --broker and $HOLDFAST_BROKER set that of the broker `default`.
		"url": func(v settings.Value) { b.Config.URL = cmp.Or(v.Secret(), invalidURL) },
		// The URL of RabbitMQ's management API, as a secret, for a user with the tag `monitoring`. By default it is on
		// the broker's host.
		"management": func(v settings.Value) { b.Management = v.Secret() },
		// The namespace of the broker's consumers. The default is --namespace.
		"namespace": func(v settings.Value) { b.Config.Namespace = v.Text() },
		// Set it to `true` if the consumers park into one queue. The store then takes every message of that queue.
		"shared_parked": func(v settings.Value) { b.Config.SharedParked = v.Bool() },
		// A list of the queues that services consume, or patterns with `*`. Serve watches them, and the store takes
		// their parked messages.
		"queues": func(v settings.Value) { b.Queues = readQueues(v) },
		// A list of dead-letter queues, or patterns with `*`, whose messages serve moves into the store. It skips a
		// queue that seems to have live work.
		"dead_letters": func(v settings.Value) { b.DeadLetters = readQueues(v) },
		// A list of names or patterns of queues that serve does not watch. It does not change what the store takes.
		"ignore": b.readIgnored,
		// How long a message may wait before its queue alarms, from `30s` to `744h`, as in `{"reports.*": 2h}`. A
		// queue's own name wins, and then the first pattern that matches. By default, serve learns it.
		"max_wait": b.readMaxWaits,
		// The URL of this broker's schema registry, in place of $HOLDFAST_SCHEMA_REGISTRY.
		"schema_registry": b.readRegistry,
		// A pattern such as `"shop-*"`. Each matching virtual host of RabbitMQ becomes a broker called `NAME.HOST`,
		// with the login and the settings of this entry.
		"virtual_hosts": b.readVirtualHosts,
		// A list of inboxes that show serve which replays were processed, in case the consumer's own reports are
		// missing.
		"inboxes": func(v settings.Value) {
			for _, entry := range v.List() {
				b.Inboxes = append(b.Inboxes, readInbox(entry))
			}
		},
		// Like dead_letters, but without patterns, and without the check for live work.
		"unchecked_dead_letters": func(v settings.Value) { b.Unchecked = readQueues(v) },
	})
	b.DeadLetters = append(b.DeadLetters, b.Unchecked...) // they are dead-letter queues too, so one entry is enough
}

func readQueues(v settings.Value) (queues []Named) {
	for _, entry := range v.List() {
		if name := entry.Text(); name != "" {
			queues = append(queues, Named{name, entry.Where()})
		}
	}
	return queues
}

func readInbox(v settings.Value) (in ServedInbox) {
	v.Fields(settings.Fields{ // under brokers.NAME.inboxes[]
		// The queue whose consumer uses the inbox. It is required.
		"queue": func(v settings.Value) { in.Queue = Named{v.Text(), v.Where()} },
		// The consumer's name in the inbox. It is required.
		"consumer": func(v settings.Value) { in.Consumer = v.Text() },
		// The inbox's database, if it is not that of the failure store.
		"store": in.Store.read,
	})
	if in.Queue.Name == "" || in.Consumer == "" {
		v.Fail("needs a queue and a consumer")
	}
	return in
}

// readHeaders reads the setting "headers", which names the headers in which the user's own code records a failure.
func (c *ServeConfig) readHeaders(v settings.Value) {
	appendTo := func(names *[]string, check func(string) error) func(settings.Value) {
		return func(v settings.Value) {
			for _, entry := range v.List() {
				name := entry.Text()
				if err := check(name); err != nil {
					entry.Fail("cannot be used: %v", err)
					continue
				}
				*names = append(*names, name)
			}
		}
	}
	h := &c.Headers
	v.Fields(settings.Fields{ // under headers
		// A list of headers that hold the error, or `body.FIELD` for a JSON wrapper. A replay removes these headers.
		"error": appendTo(&h.Error, dlqformat.CheckName),
		// A list of headers that hold the queue in which the message failed, or `body.FIELD` for a JSON wrapper.
		"origin": appendTo(&h.Origin, dlqformat.CheckName),
		// A list of headers that count the retries. A replay removes them.
		"counter": appendTo(&h.Counter, dlqformat.CheckName),
		// A list of further headers that a replay removes.
		"remove": appendTo(&h.Remove, dlqformat.CheckName),
		// A list with the `body.FIELD` of a JSON wrapper that a replay sends. It may end in `:text` or `:base64`, and
		// `body` alone sends the whole body.
		"payload": appendTo(&h.Payload, dlqformat.CheckPayload),
	})
}

// nonEmptyList refuses an empty list: a template that has left it empty must not switch a protection off.
func nonEmptyList(v settings.Value) []settings.Value {
	list := v.List()
	if len(list) == 0 {
		v.Fail("must have an entry, or be left out")
	}
	return list
}

func readNonEmptyTexts(v settings.Value) (texts []string) {
	for _, entry := range nonEmptyList(v) {
		texts = append(texts, entry.Text())
	}
	return texts
}

// readConsole reads the setting "console" into c. It records in tokenFiles from which file each token's secret came.
func readConsole(v settings.Value, c *console.Config, tokenFiles map[string]string) {
	access := &c.Access
	v.Fields(settings.Fields{ // under console
		// A name that tells this installation from others, in the console and in notifications.
		"name": func(v settings.Value) { c.Name = v.Text() },
		// The address at which browsers find the console. Links in notifications and OpenID Connect need it, and so
		// does a proxy that changes `Host`. With `https`, cookies are sent only over TLS.
		"public_url": func(v settings.Value) { access.PublicURL = v.Text() },
		// Whom people should ask for a role.
		"ask": func(v settings.Value) { access.Ask = v.Text() },
		// Sign-in with OpenID Connect. The redirect URL is public_url followed by `/signed-in`.
		"oidc": func(v settings.Value) { access.OIDC = readOIDC(v) },
		// Sign-in through an authenticating proxy.
		"proxy": func(v settings.Value) { access.Proxy = readProxy(v) },
		// Links a message to its trace, as in `"https://jaeger.example.com/trace/{trace_id}"`.
		"trace_url": func(v settings.Value) {
			c.TraceURL = console.TraceURL(v.Text())
			if err := c.TraceURL.Check(); err != nil {
				v.Fail("%v", err)
			}
		},
		// A list of tokens for programs. A person can also paste one to sign in.
		"tokens": func(v settings.Value) {
			for _, entry := range nonEmptyList(v) {
				var t console.Token
				readPermission(entry, &t.Permission, settings.Fields{ // under console.tokens[]
					// The token's name, which the audit log shows.
					"name": func(v settings.Value) { t.Name = v.Text() },
					// With `true`, the token may ask for approvals and give them, although people sign in through `oidc` or
					// `proxy`. Whoever has both the token and a sign-in can then approve their own plans.
					"counts_as_person": func(v settings.Value) { t.CountsAsPerson = v.Bool() },
					// The token itself, as a secret of at least 24 characters.
					"secret": func(v settings.Value) {
						t.Secret = v.Secret()
						tokenFiles[t.Secret] = v.SecretPath()
					},
				})
				access.Tokens = append(access.Tokens, t)
			}
		},
		// A list of roles for those who have signed in. A person has the roles of all grants that match.
		"grants": func(v settings.Value) {
			for _, entry := range v.List() {
				var g console.Grant
				readPermission(entry, &g.Permission, settings.Fields{ // under console.grants[]
					// A list of users. `"*@example.com"` is everybody with a verified address in that domain.
					"users": func(v settings.Value) { g.Users = readNonEmptyTexts(v) },
					// A list of groups of your sign-in provider.
					"groups": func(v settings.Value) { g.Groups = readNonEmptyTexts(v) },
				})
				access.Grants = append(access.Grants, g)
			}
		},
	})
}

// readPermission reads an entry that has a role and its scope. fields has the readers of the entry's other keys, and
// readPermission adds its own to that map.
func readPermission(v settings.Value, p *console.Permission, fields settings.Fields) {
	maps.Copy(fields, settings.Fields{ // under console.grants[] and console.tokens[]
		// One of `reader`, `operator` and `admin`. The token of a consumer that reports to serve can have `reporter`.
		"role": func(v settings.Value) { p.Role, _ = console.ParseRole(v.Text()) }, // Access.Check reports an unknown role
		// A list of names or patterns that limits the role to these queues.
		"queues": func(v settings.Value) { p.Queues = readNonEmptyTexts(v) },
		// Limits the role to the queues of this team.
		"team": func(v settings.Value) { p.Team = v.Text() },
	})
	v.Fields(fields)
}

func readOIDC(v settings.Value) *console.OIDC {
	var o console.OIDC
	v.Fields(settings.Fields{ // under console.oidc
		// The provider's URL. It is required.
		"issuer": func(v settings.Value) { o.Issuer = v.Text() },
		// The id under which you have registered the console. It is required.
		"client_id": func(v settings.Value) { o.ClientID = v.Text() },
		// The secret that belongs to that id.
		"client_secret": func(v settings.Value) { o.ClientSecret = v.Secret() },
		// A list of scopes to request beside `openid`. The default is `email` and `profile`.
		"scopes": func(v settings.Value) { o.Scopes = readNonEmptyTexts(v) },
		// The claim with the user's name. The default is `email`, which must be verified. Never choose a claim that
		// people can edit.
		"user_claim": func(v settings.Value) { o.UserClaim = v.Text() },
		// The claim with the user's groups. The default is `groups`. Dots lead to a nested claim, as in
		// realm_access.roles.
		"groups_claim": func(v settings.Value) { o.GroupsClaim = v.Text() },
	})
	return &o
}

func readProxy(v settings.Value) *console.Proxy {
	var p console.Proxy
	v.Fields(settings.Fields{ // under console.proxy
		// The header in which the proxy names the user. The proxy must remove it from the requests that it gets.
		"user_header": func(v settings.Value) { p.UserHeader = v.Text() },
		// The header with the user's groups, separated by commas. The proxy must remove it too.
		"groups_header": func(v settings.Value) { p.GroupsHeader = v.Text() },
		// A list of the proxy's addresses or networks. Any program at those addresses can claim to be any user.
		"from": func(v settings.Value) {
			for _, entry := range v.List() {
				text := entry.Text()
				from, err := netip.ParsePrefix(text)
				if addr, addrErr := netip.ParseAddr(text); addrErr == nil {
					from, err = addr.Prefix(addr.BitLen()) // a network of one address
				}
				if err != nil {
					entry.Fail("must be an address such as 10.0.0.7, or a network such as 10.0.0.0/24")
					continue
				}
				p.From = append(p.From, from)
			}
		},
	})
	return &p
}

// teamsAndConsole reads the settings "teams" and "console". A team grants roles in the console, and the console's
// grants may name teams. Either setting may come first in the file, so combineAndCheck checks them together.
type teamsAndConsole struct {
	config  *ServeConfig
	grants  []console.Grant // from the teams' readers, operators and admins
	invalid bool            // a team has a mistake, which was reported
	where   string          // the line and the setting that combineAndCheck blames; empty if the file has neither setting
}

func (s *teamsAndConsole) readConsole(v settings.Value) {
	s.config.tokenFiles = map[string]string{}
	readConsole(v, &s.config.Console, s.config.tokenFiles)
	s.where = v.Where() + ": console"
}

func (s *teamsAndConsole) readTeams(v settings.Value) {
	if s.where == "" {
		s.where = v.Where() + ": teams"
	}
	var index teams.Index // only checks each team's name and filter
	v.Each(func(name string, key, v settings.Value) {
		team := s.readTeam(name, v)
		if err := index.Add(name, string(team.Owns)); err != nil {
			key.Fail("cannot be used: %v", err)
			s.invalid = true
		}
		s.config.Policy.Teams = append(s.config.Policy.Teams, team)
	})
}

func (s *teamsAndConsole) readTeam(name string, v settings.Value) failures.Team {
	team := failures.Team{Name: name}
	grantToGroups := func(role console.Role) func(settings.Value) {
		return func(v settings.Value) {
			s.grants = append(s.grants, console.Grant{Groups: readNonEmptyTexts(v), Permission: console.Permission{Role: role, Team: name}})
		}
	}
	v.Fields(settings.Fields{ // under teams.NAME
		// A filter for the team's queues, with only `broker:` and `queue:`.
		"owns": func(v settings.Value) { team.Owns = failures.Filter(v.Text()) },
		// A list of your sign-in provider's groups that get the role reader for these queues.
		"readers": grantToGroups(console.Reader),
		// The same for the role operator.
		"operators": grantToGroups(console.Operator),
		// The same for the role admin.
		"admins": grantToGroups(console.Admin),
		// Where the notifications about these queues go.
		"webhook": func(v settings.Value) { team.Notifier = readWebhook(v) },
		// How long the store keeps the team's messages, in place of the common setting.
		"retention": func(v settings.Value) { readRetention(v, &team.KeepClosed, &team.KeepWaiting) },
		// How much the team may store in headers and bodies, such as `500MB` or `5GiB`. By default there is no limit.
		// Each queue can exceed it by one batch, and serve goes on taking from a failure queue that other teams share.
		"max_size": func(v settings.Value) { team.MaxBytes = readSize(v) },
	})
	return team
}

// combineAndCheck adds the teams and their grants to the console's access rules, and returns the mistakes in those
// rules.
func (s *teamsAndConsole) combineAndCheck() (mistakes error) {
	if s.invalid { // readTeams has reported that mistake
		return nil
	}
	access := &s.config.Console.Access
	access.Grants = append(access.Grants, s.grants...)
	access.Teams = nil // the access rules get just each team's name and filter
	for _, team := range s.config.Policy.Teams {
		access.Teams = append(access.Teams, failures.Team{Name: team.Name, Owns: team.Owns})
	}
	if err := access.Check(); err != nil && s.where != "" {
		for mistake := range strings.SplitSeq(err.Error(), "\n") {
			mistakes = errors.Join(mistakes, fmt.Errorf("%s cannot be used: %s", s.where, mistake))
		}
	}
	return mistakes
}

// readRetention reads how long the store keeps messages: closed ones, which were replayed or discarded, and waiting
// ones, which still need a person.
func readRetention(v settings.Value, closed, waiting *time.Duration) {
	days := func(v settings.Value) time.Duration { return time.Duration(v.Number(1, 36500)) * 24 * time.Hour }
	v.Fields(settings.Fields{ // under retention and teams.NAME.retention
		// How many days a replayed or discarded message stays, and so how long you can undo a discard: 1 to 36500. The
		// default is 14.
		"closed_days": func(v settings.Value) { *closed = days(v) },
		// Removes failed messages after this many days: 1 to 36500. By default they stay.
		"waiting_days": func(v settings.Value) { *waiting = days(v) },
	})
}

var (
	sizePattern = regexp.MustCompile(`^(\d{1,6}(?:\.\d+)?) ?([KMGT]I?B)$`)
	sizeUnits   = map[string]float64{"KB": 1e3, "MB": 1e6, "GB": 1e9, "TB": 1e12, "KIB": 1 << 10, "MIB": 1 << 20, "GIB": 1 << 30, "TIB": 1 << 40}
)

// readSize refuses a bare number: whoever writes 5 does not mean bytes.
func readSize(v settings.Value) (bytes int64) {
	text := v.Text()
	if m := sizePattern.FindStringSubmatch(strings.ToUpper(text)); m != nil {
		amount, _ := strconv.ParseFloat(m[1], 64) // the pattern has checked it
		bytes = int64(amount * sizeUnits[m[2]])
	}
	if bytes == 0 && text != "" {
		v.Fail("must be a size above zero, such as 500MB or 5GiB")
	}
	return bytes
}

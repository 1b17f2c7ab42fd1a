package consumecmd

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/app"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/declaration"
	"github.com/holdfast-mq/holdfast/internal/cli/outboxcmd"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
)

// consumeConfig lists the queues from the flags or the file. docs/consume/http.md has the settings.
type consumeConfig struct {
	queues          []*queueFlags
	secretVariables []string                // the variables that the file reads
	program         *parentProgram          // nil without --stdio
	store           *outboxcmd.SidecarStore // nil without that setting
}

// config returns the queues, or all mistakes. The file's broker settings apply unless a flag overrides
// them.
func (f *consumeFlags) config(flags *pflag.FlagSet, r *cmdutil.Runtime) (*consumeConfig, error) {
	if f.file == "" && !f.stdio {
		if f.queue.name == "" {
			return nil, errors.New("which queue? Give --queue, or several in a file with --config")
		}
		return &consumeConfig{queues: []*queueFlags{f.queue}}, f.queue.validateAndFill()
	}
	conflict := "--config: the file describes each queue"
	if f.stdio {
		conflict = "--stdio: it is a setting of each queue"
	}
	var mistakes error
	flags.Visit(func(flag *pflag.Flag) {
		if flag.Name == "queue" || f.queue.flags.Lookup(flag.Name) != nil {
			mistakes = errors.Join(mistakes, fmt.Errorf("--%s cannot be used with %s", flag.Name, conflict))
		}
	})
	c := &consumeConfig{}
	content, err := f.loadSettings(c, r)
	if err != nil {
		return nil, errors.Join(mistakes, err)
	}
	file := settings.File{Name: cmp.Or(f.file, "the program"), Getenv: func(name string) string {
		c.secretVariables = append(c.secretVariables, name)
		return r.Getenv(name)
	}}
	fields := settings.Fields{
		"queues": c.readQueues,
		"store":  func(v settings.Value) { c.store = outboxcmd.ReadSidecarStore(v) },
		"broker": func(v settings.Value) {
			v.Fields(settings.Fields{
				"url":           func(v settings.Value) { setUnlessFlagGiven(flags, "broker", &r.BrokerURL, v.Secret()) },
				"namespace":     func(v settings.Value) { setUnlessFlagGiven(flags, "namespace", &r.Namespace, v.Text()) },
				"shared_parked": func(v settings.Value) { setUnlessFlagGiven(flags, "shared", &f.shared, v.Bool()) },
			})
		},
	}
	if f.stdio {
		c.program.addFields(fields)
	}
	err = file.Read(content, fields)
	if len(c.queues) == 0 && !c.program.hasProtocol2() && !errors.Is(err, settings.ErrSyntax) {
		err = errors.Join(err, fmt.Errorf("%s names no queue: see docs/consume/http.md", file.Name))
	}
	return c, errors.Join(mistakes, err)
}

func (f *consumeFlags) loadSettings(c *consumeConfig, r *cmdutil.Runtime) (content []byte, err error) {
	switch {
	case f.stdio && f.file != "":
		return nil, errors.New("give either --config or --stdio")
	case f.stdio:
		c.program, content, err = connectProgram(r)
		return content, err
	}
	if content, err = settings.Load(f.file); err != nil {
		return nil, fmt.Errorf("the file in --config cannot be read: %w", err)
	}
	return content, nil
}

func setUnlessFlagGiven[T any](flags *pflag.FlagSet, name string, flag *T, value T) {
	if !flags.Changed(name) {
		*flag = value
	}
}

func (c *consumeConfig) readQueues(v settings.Value) {
	v.Each(func(name string, key, v settings.Value) {
		if strings.Contains(name, "://") && strings.Contains(name, "@") { // the log would show it
			key.Fail("must have the names of queues, and no URL")
		}
		q, fields := newQueueFlags(name), settings.Fields{}
		q.program = c.program
		q.flags.VisitAll(func(flag *pflag.Flag) {
			fields[declaration.SettingName(flag.Name)] = func(v settings.Value) { q.readSetting(flag, v) }
		})
		q.addBackoffAlias(fields)
		if c.program != nil {
			fields["has_requests"] = func(v settings.Value) { q.hasRequests = v.Bool() }
			refuseByName(v, fields)
		}
		v.Fields(fields)
		if err := q.validateAndFill(); err != nil {
			for line := range strings.Lines(err.Error()) {
				line = strings.TrimPrefix(strings.TrimSpace(line), fmt.Sprintf("holdfast: %v: ", broker.ErrConfig))
				key.Fail("has a mistake in this entry: %s", declaration.WithSettingNames(line))
			}
		}
		c.queues = append(c.queues, q)
	})
}

// addBackoffAlias lets the setting have either of its two names.
func (q *queueFlags) addBackoffAlias(fields settings.Fields) {
	const alias = "ladder"
	read := fields["backoff"]
	fields["backoff"] = func(v settings.Value) {
		if q.flags.Changed("backoff") {
			v.Fail("is set twice, because %s is another name for backoff: give only one", alias)
			return
		}
		read(v)
	}
	fields[alias] = fields["backoff"]
}

// refuseByName adds a field that fails for each unknown setting. A program's settings have no line to point to.
func refuseByName(v settings.Value, fields settings.Fields) {
	v.Each(func(name string, _, _ settings.Value) {
		if fields[name] == nil && plainName.MatchString(name) {
			fields[name] = func(v settings.Value) { v.Fail("is not a setting of a queue: see docs/consume/http.md") }
		}
	})
}

var plainName = regexp.MustCompile(`^[a-z_]+$`)

// readSetting sets a flag from the file. After a mistake the flag has its default, so that no other mistake follows from it.
func (q *queueFlags) readSetting(flag *pflag.Flag, v settings.Value) {
	flag.Changed = true
	switch list, isList := flag.Value.(pflag.SliceValue); {
	case flag.Name == "http":
		q.http = v.Secret()
	case flag.Name == "health-url":
		q.healthURL = v.Secret()
	case flag.Name == "backoff" && v.Empty(): // with its delays commented out, it would park at the first failure
		v.Fail("has no value: leave it out for the default, or write [] for one attempt")
	case flag.Name == "backoff":
		q.backoff = cmp.Or(strings.Join(v.Texts(), ","), "none")
	case flag.Name == "sensitive-keys":
		q.sensitiveKeys = app.ReadSensitiveKeys(v)
	case isList:
		_ = list.Replace(v.Texts()) // any text is a string
	case flag.Value.Type() == "duration":
		_ = flag.Value.Set(v.DurationText(flag.DefValue))
	case flag.Value.Type() == "int" && flag.Value.Set(v.NumberText()) == nil:
	case flag.Value.Type() == "bool":
		_ = flag.Value.Set(fmt.Sprint(v.Bool()))
	default:
		if text := v.Text(); text != "" && flag.Value.Set(text) != nil {
			v.Fail("must be %s", flagTypeDescriptions[flag.Value.Type()])
			_ = flag.Value.Set(flag.DefValue)
		}
	}
}

var flagTypeDescriptions = map[string]string{"int": "a whole number", "float64": "a number"}

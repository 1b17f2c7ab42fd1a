package cmdutil

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// fieldWords replaces the libraries' mentions of fields that have no flag of the same name.
var fieldWords = strings.NewReplacer(
	"Config.AWS is not given, and the settings", "the AWS settings",
	"neither Config.AWS nor the environment names a region", "the environment names none",
	"Config.ParkedSuffix, Config.HoldSuffix or ", "the queue's name or ",
	" or Config.Options", "",
	"give Config.Backlog, or ", "",
	"Config.Credentials", "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
	"Config.Region", "the region in Config.URL",
	"Config.Project", "the project in Config.URL",
	"Config.Endpoint", "the endpoint in Config.URL",
	"Config.Emulator", "the emulator in Config.URL",
	"Config.Mode", "the mode in Config.URL",
	"embedded: Listen", "embedded: listen in Config.URL",
	"to Prefetch (", "to Config.Prefetch (",
	"off with Answer", "off with Config.Request",
	"FirstScan, WarnAfter, Lease and Batch", "Config.WarnAfter, Config.Lease and Config.Batch",
	"one of URL and Pool", "Config.Store",
	"Config.TLS", "other settings for TLS",
	"Config.SASL from package mskiam", "AWS credentials",
)

// fieldFlags has the flags whose names do not follow from their fields.
var fieldFlags = map[string]string{
	"Config.URL": "broker", "Ladder": "backoff", "Subscription.Rungs": "backoff", "reaper: Interval": "scan",
	"brake: Share": "brake", "brake: Min": "brake-min", "brake: Window": "brake-window", "brake: Probe": "brake-probe",
}

var (
	// libraryError finds where a library's own words begin.
	libraryError = regexp.MustCompile(`(^|: )(rabbitmq|jetstream|rocketmq|kafka|awssqs|gcppubsub|embedded|holdfast|store|policy|consumer|producer|relay|reaper|brake): `)
	quotedOrNot  = regexp.MustCompile(`"(?:[^"\\]|\\.)*"?|[^"]+`)
	goField      = regexp.MustCompile(`(^|[ (])((?:(?:policy|consumer|producer|relay|reaper|brake): )?(?:\w*Config|Policy|Subscription|Default)\.|` +
		`(?:policy|consumer|producer|relay|reaper|brake): )(URL|(?:[A-Z][a-z]+)+)\b(?:\[(\d+)\])?( must| names|:)?`)
	wordStart = regexp.MustCompile(`([a-z])([A-Z])`)
)

// rewordedError keeps the class of an error under another text.
type rewordedError struct {
	text string
	err  error
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.err }

// NameFlags replaces the Go fields in a library's error with the flags of cmd, which may be nil. Quoted text is the
// user's, and stays as it is.
func NameFlags(cmd *cobra.Command, err error) error {
	var text strings.Builder
	for line := range strings.Lines(err.Error()) {
		if libraryError.MatchString(line) {
			line = quotedOrNot.ReplaceAllStringFunc(line, func(part string) string {
				if part[0] == '"' {
					return part
				}
				return goField.ReplaceAllStringFunc(fieldWords.Replace(part), func(field string) string { return nameField(cmd, field) })
			})
		}
		text.WriteString(line)
	}
	if text.String() == err.Error() {
		return err
	}
	return &rewordedError{text.String(), err}
}

func nameField(cmd *cobra.Command, match string) string {
	m := goField.FindStringSubmatch(match)
	before, owner, field, index, after := m[1], m[2], m[3], m[4], m[5]
	if after == "" && !strings.HasSuffix(owner, ".") {
		return match // only a capitalised word
	}
	name := settingName(cmd, cmp.Or(fieldFlags[owner+field], fieldFlags[field], strings.ToLower(wordStart.ReplaceAllString(field, "$1-$2"))))
	if i, err := strconv.Atoi(index); err == nil {
		name = fmt.Sprintf("entry %d of %s", i+1, name)
	}
	return before + name + after
}

// settingName returns the flag, or the key if the value may have come from a configuration file.
func settingName(cmd *cobra.Command, flag string) string {
	if cmd != nil && cmd.Flag(flag) != nil && (cmd.Flags().Changed(flag) || !cmd.Flags().Changed("config")) {
		return "--" + flag
	}
	if flag == "broker" {
		return "the broker's URL"
	}
	return strings.ReplaceAll(flag, "-", "_")
}

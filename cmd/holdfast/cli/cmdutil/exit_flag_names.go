package cmdutil

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// Holdfast's libraries name Go fields in their errors, as in "consumer: Config.Prefetch must …". A user of the command
// cannot set a field, so NameFlags rewrites that to "--prefetch must …". It first applies phraseReplacer,
// and then replaces each remaining field by its flag.

// phraseReplacer rewords the phrases that cannot be translated field by field, mostly because a field has no flag. A
// replacement may name another field, such as Config.URL, which then becomes a flag in its turn.
var phraseReplacer = strings.NewReplacer(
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

// fieldFlags maps a field to its flag, where the flag is not just the field's name in lower case with dashes. A key may
// include the text before the field.
var fieldFlags = map[string]string{
	"Config.URL": "broker", "Ladder": "backoff", "Subscription.Rungs": "backoff",
	"brake: Share": "brake", "brake: Min": "brake-min", "brake: Window": "brake-window", "brake: Probe": "brake-probe",
}

var (
	// libraryError matches a line that contains the error of one of Holdfast's libraries, by that library's prefix.
	libraryError = regexp.MustCompile(`(^|: )(rabbitmq|jetstream|rocketmq|kafka|awssqs|gcppubsub|embedded|holdfast|store|policy|consumer|producer|relay|brake): `)

	// quotedOrPlainPart splits a line into its quoted strings and the text between them.
	quotedOrPlainPart = regexp.MustCompile(`"(?:[^"\\]|\\.)*"?|[^"]+`)

	// goField matches the mention of a field, such as "Policy.Ladder[2] must" or "brake: Window must". Its groups are:
	//
	//  1. the space or parenthesis before the mention
	//  2. the field's owner: a type and a dot, a library's prefix, or both
	//  3. the field's name
	//  4. an index, if there is one
	//  5. a following " must", " names" or ":", if there is one
	goField = regexp.MustCompile(`(^|[ (])((?:(?:policy|consumer|producer|relay|brake): )?(?:\w*Config|Policy|Subscription|Default)\.|` +
		`(?:policy|consumer|producer|relay|brake): )(URL|(?:[A-Z][a-z]+)+)\b(?:\[(\d+)\])?( must| names|:)?`)

	// wordStart matches the start of a later word in a CamelCase name.
	wordStart = regexp.MustCompile(`([a-z])([A-Z])`)
)

// rewordedError gives an error another text. errors.Is and errors.As still see the original.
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
			line = quotedOrPlainPart.ReplaceAllStringFunc(line, func(part string) string {
				if part[0] == '"' {
					return part
				}
				part = phraseReplacer.Replace(part)
				return goField.ReplaceAllStringFunc(part, func(field string) string { return nameField(cmd, field) })
			})
		}
		text.WriteString(line)
	}
	if text.String() == err.Error() {
		return err
	}
	return &rewordedError{text.String(), err}
}

// nameField rewrites one match of goField.
func nameField(cmd *cobra.Command, match string) string {
	m := goField.FindStringSubmatch(match)
	before, owner, field, index, after := m[1], m[2], m[3], m[4], m[5]
	if after == "" && !strings.HasSuffix(owner, ".") {
		return match // probably no field, but a capitalised word after a library's prefix
	}
	kebabCase := strings.ToLower(wordStart.ReplaceAllString(field, "$1-$2"))
	name := settingName(cmd, cmp.Or(fieldFlags[owner+field], fieldFlags[field], kebabCase))
	if i, err := strconv.Atoi(index); err == nil {
		name = fmt.Sprintf("entry %d of %s", i+1, name)
	}
	return before + name + after
}

// settingName returns the name by which the user knows a setting, which is usually --flag. If cmd has no such flag, or
// the value may have come from the file of --config, it returns the setting's key in such a file.
func settingName(cmd *cobra.Command, flag string) string {
	if cmd != nil && cmd.Flag(flag) != nil {
		mayBeFromFile := !cmd.Flags().Changed(flag) && cmd.Flags().Changed("config")
		if !mayBeFromFile {
			return "--" + flag
		}
	}
	if flag == "broker" {
		return "the broker's URL"
	}
	return strings.ReplaceAll(flag, "-", "_")
}

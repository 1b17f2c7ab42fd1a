package cmdutil

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/connection/amqpurl"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
)

// Variables are the environment variables that supply a URL when no flag does. The first that is set
// wins. They are safer than flags, which other users of the machine can see.
type Variables []string

// The variables behind each flag.
var (
	BrokerVariables     = Variables{"HOLDFAST_BROKER", "AMQP_URL"}
	StoreVariables      = Variables{"HOLDFAST_STORE", "DATABASE_URL"}
	ManagementVariables = Variables{"HOLDFAST_MANAGEMENT"}
	PrometheusVariables = Variables{"HOLDFAST_PROMETHEUS"}
	WebhookVariables    = Variables{"HOLDFAST_WEBHOOK"}
	ConfigVariables     = Variables{"HOLDFAST_CONFIG"}
)

// credentialVariables are read directly by the client libraries of brokers and databases.
var credentialVariables = Variables{
	"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_ACCESS_KEY", "AWS_SECRET_KEY", "AWS_SESSION_TOKEN", "AWS_WEB_IDENTITY_TOKEN_FILE",
	"AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
	"AWS_CONTAINER_AUTHORIZATION_TOKEN", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
	"GOOGLE_APPLICATION_CREDENTIALS", "PGPASSWORD", "PGPASSFILE", "PGSSLPASSWORD",
}

// ReadURLFiles supports variables such as HOLDFAST_BROKER_FILE, which names a file with the URL. From now on,
// e.Getenv answers for HOLDFAST_BROKER with that file's content, and likewise for Holdfast's other URLs. The process's
// environment stays as it is, so no child process inherits the URLs.
//
// DATABASE_URL_FILE and AMQP_URL_FILE may be meant for another program, and are not read.
func (e *Env) ReadURLFiles() (mistakes error) {
	getenv := e.Getenv
	urls := map[string]string{}
	for _, variables := range []Variables{BrokerVariables, StoreVariables, ManagementVariables, PrometheusVariables, WebhookVariables} {
		name := variables[0] // Holdfast's own variable, and not its fallback
		url, err := e.urlInFile(name)
		urls[name] = url
		mistakes = errors.Join(mistakes, err)
	}
	e.Getenv = func(name string) string { return cmp.Or(urls[name], getenv(name)) }
	return mistakes
}

// urlInFile returns the URL in the file that the variable name+"_FILE" names, or "" if that variable is not set.
func (e Env) urlInFile(name string) (string, error) {
	fileVariable := name + "_FILE"
	if e.Getenv(fileVariable) == "" {
		return "", nil
	}
	if e.Getenv(name) != "" {
		return "", fmt.Errorf("%s and %s are both set: unset one of them", name, fileVariable)
	}
	content, err := settings.Load(e.Getenv(fileVariable))
	if err != nil {
		return "", fmt.Errorf("the file in %s cannot be read: %w", fileVariable, err)
	}
	url := strings.TrimSpace(string(content))
	if url == "" {
		return "", fmt.Errorf("the file in %s is empty: put the URL into it", fileVariable)
	}
	settings.TrackSecret(url, e.Getenv(fileVariable)) // so that a rotated password is read from the file again
	return url, nil
}

// WarnAboutURL names the parameters of a broker's URL that have no effect or are unsafe, once for each URL.
func (r *Runtime) WarnAboutURL(url string) {
	parsed, err := amqpurl.Parse(url)
	if err != nil || parsed.Warnings == nil || r.warnedURL == url {
		return
	}
	r.warnedURL = url
	for _, warning := range parsed.Warnings {
		fmt.Fprintln(r.Stderr, "warning: the broker's URL:", warning)
	}
}

// FlagOrEnv returns flag or, if it is empty, the first of the variables that is set.
func (e Env) FlagOrEnv(flag string, from Variables) string {
	value := flag
	for _, name := range from {
		if value == "" {
			value = e.Getenv(name)
		}
	}
	return strings.TrimSpace(value)
}

// IsSecretVariable reports whether an environment variable may have a password or a key that Holdfast uses. For
// example, a program that holdfast consume runs as its handler does not inherit such a variable unless the user asks
// for that.
func IsSecretVariable(name string) bool {
	return strings.HasPrefix(name, "HOLDFAST_") ||
		slices.Contains(slices.Concat(BrokerVariables, StoreVariables, ManagementVariables, PrometheusVariables, WebhookVariables, credentialVariables), name)
}

// ListenVariable is the variable behind --listen, the address on which a long-running command answers health checks.
const ListenVariable = "HOLDFAST_LISTEN"

// ApplyListenVariable sets --listen from [ListenVariable], if cmd has that flag and the user has not given it.
func (e Env) ApplyListenVariable(cmd *cobra.Command) error {
	flag := cmd.Flags().Lookup("listen")
	if flag == nil || flag.Changed || e.Getenv(ListenVariable) == "" {
		return nil
	}
	return flag.Value.Set(e.Getenv(ListenVariable))
}

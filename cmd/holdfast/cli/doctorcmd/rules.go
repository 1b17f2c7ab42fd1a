package doctorcmd

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/operations/alerts"
)

// NewRules returns the command holdfast rules.
func NewRules(r *cmdutil.Runtime) *cobra.Command {
	var dashboard, onlyBroker bool
	cmd := &cobra.Command{
		Use:   "rules",
		Short: "Print the alert rules for Prometheus, or the dashboard for Grafana",
		Long: "Rules prints the alert rules of this version. Name the file under rule_files in prometheus.yml.\n" +
			"With --broker it prints only the rules that work with any RabbitMQ, even if no service uses\n" +
			"Holdfast. They need holdfast serve and RabbitMQ's own plugin rabbitmq_prometheus.\n\n" +
			"Then run holdfast doctor --prometheus URL. It checks that Prometheus has loaded the rules and\n" +
			"evaluates them, has the metrics that they need, and sends alerts to somebody.",
		Example: "  holdfast rules > holdfast.yml && promtool check rules holdfast.yml\n" +
			"  holdfast rules --broker > broker.yml\n" +
			"  holdfast rules --dashboard > holdfast.json",
		Args: cmdutil.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			file := alerts.Rules
			switch {
			case dashboard:
				file = alerts.Dashboard
			case r.JSON():
				return emitRules(r, onlyBroker)
			case onlyBroker:
				file = alerts.Broker
			}
			_, err := r.Stdout.Write(file)
			return err
		},
	}
	cmd.Flags().BoolVar(&dashboard, "dashboard", false, "print the Grafana dashboard")
	cmd.Flags().BoolVar(&onlyBroker, "broker", false, "print only the rules about the broker")
	cmd.MarkFlagsMutuallyExclusive("broker", "dashboard")
	return cmd
}

type ruleLine struct {
	Group    string            `json:"group"`
	Name     string            `json:"name"`
	Severity string            `json:"severity"`
	Expr     string            `json:"expr"`
	For      float64           `json:"for_seconds"`
	Texts    map[string]string `json:"annotations"`
}

func emitRules(r *cmdutil.Runtime, onlyBroker bool) error {
	var errs []error
	for _, a := range alerts.All() {
		if onlyBroker && !a.Broker {
			continue
		}
		errs = append(errs, r.EmitJSON(ruleLine{a.Group, a.Name, a.Labels["severity"], a.Expr, a.For.Seconds(), a.Annotations}))
	}
	return errors.Join(errs...)
}

package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

func TestPoliciesAreMatchedAgainstQueuesThatDoNotExistYet(t *testing.T) {
	type policy = management.Policy
	ttl := management.Arguments{"message-ttl": 20000.0}
	all := policy{Pattern: ".*", Definition: ttl}
	for name, c := range map[string]struct {
		policies []policy
		found    bool
	}{
		"all":          {[]policy{all}, true},
		"length":       {[]policy{{Definition: management.Arguments{"max-length": 5.0}}}, true},
		"refuses":      {[]policy{{Definition: management.Arguments{"max-length": 5.0, "overflow": "reject-publish"}}}, false},
		"classic":      {[]policy{{ApplyTo: "classic_queues", Definition: ttl}}, false},
		"overridden":   {[]policy{all, {Pattern: "parked$", Priority: 1}}, false},
		"tie":          {[]policy{{Pattern: "parked$"}, all}, true},
		"operator":     {[]policy{{Operator: true, Definition: ttl}, {Priority: 1}}, true},
		"all but amq":  {[]policy{{Pattern: `^(?!amq\.).*`, Definition: ttl}}, true},
		"all but ours": {[]policy{{Pattern: `^(?!amq\.)(?!.*\.(parked|hold)$).*`, Definition: ttl}}, false},
	} {
		f := healthyFacts()
		f.Service = &ServiceFacts{VHost: f.RabbitMQ.Queues[0].VHost, Queues: []string{"mail"}}
		for _, p := range c.policies {
			p.VHost = f.Service.VHost
			f.RabbitMQ.Policies = append(f.RabbitMQ.Policies, p)
		}
		r := Examine(f)
		found := slices.ContainsFunc(r.Findings, func(x Finding) bool {
			return x.ID == "HF028" && strings.Contains(x.Subject+strings.Join(x.Evidence, " "), "mail.parked")
		})
		if found != c.found || len(r.Blind) > 0 {
			t.Errorf("%s: found is %v; blind: %v", name, found, r.Blind)
		}
	}
}

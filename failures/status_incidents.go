package failures

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// queueIncidentTexts leaves out untaken queues, which [Status].LeftOut has.
func queueIncidentTexts(t *tx) (all []string) {
	var list incident.List
	stored := cmp.Or(t.SettingText(failuredb.SettingIncidents), "{}")
	if json.Unmarshal([]byte(stored), &list) != nil { // each command needs the status, so this must not fail it
		return []string{"the list of incidents is damaged, so stalled queues are not shown"}
	}
	for _, e := range list.Entries() {
		if e.OfQueue() && e.Kind != incident.Untaken && e.ClearSince.IsZero() && t.scope.has(Source(e.Sources[0])) {
			all = append(all, fmt.Sprintf("%s on %s: %s. %s", e.Where(), e.Sources[0].Broker, e.Summary(), e.Remedy()))
		}
	}
	return all
}

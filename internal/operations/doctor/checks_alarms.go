package doctor

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

// When a node runs short of memory or disk, RabbitMQ raises an alarm and blocks every connection that publishes.
// Publishers get no error: they just wait. These checks find alarms, their approach and their effects.

func findAlarms(f *Facts) (found []Finding) {
	for _, n := range f.RabbitMQ.Nodes {
		evidence := describeAlarms(n)
		if len(evidence) == 0 {
			continue
		}
		found = append(found, Finding{
			Severity: Error, Subject: fmt.Sprintf("node %q", n.Name),
			Summary:  "RabbitMQ blocks all publishers: this node has run out of something",
			Evidence: append(evidence, f.blockedPublishers()...),
			Notice:   "new messages do not arrive; consumers still work, and no service reports an error",
			Remedy:   []string{"Free up that resource, or give the node more of it. Publishing resumes by itself."},
		})
	}
	return found
}

// fileAlarmRatio is the share of used file descriptors at which a node has effectively run out.
const fileAlarmRatio = 0.97

// describeAlarms returns a line for each resource of which a node has run out.
func describeAlarms(n management.Node) (lines []string) {
	if n.MemoryAlarm {
		lines = append(lines, fmt.Sprintf("memory: %s used, the limit is %s", formatBytes(n.MemoryUsed), formatBytes(n.MemoryLimit)))
	}
	if n.DiskAlarm {
		lines = append(lines, fmt.Sprintf("disk: %s free, the limit is %s", formatBytes(n.DiskFree), formatBytes(n.DiskLimit)))
	}
	if n.FilesTotal > 0 && float64(n.FilesUsed) >= fileAlarmRatio*float64(n.FilesTotal) {
		lines = append(lines, fmt.Sprintf("file descriptors: %d used of %d", n.FilesUsed, n.FilesTotal))
	}
	return lines
}

// blockedPublishers describes the connections that RabbitMQ blocks. During an alarm they are its effect, so they go
// into its evidence, and get no finding of their own.
func (f *Facts) blockedPublishers() (lines []string) {
	for _, c := range f.RabbitMQ.Connections {
		if isBlocked(c) {
			lines = append(lines, describeBlocked(c))
		}
	}
	return truncateList(lines)
}

func findNearAlarms(f *Facts) (found []Finding) {
	const near = 0.9 // of the limit
	for _, n := range f.RabbitMQ.Nodes {
		if len(describeAlarms(n)) > 0 || !n.Running {
			continue
		}
		var evidence []string
		if n.MemoryLimit > 0 && float64(n.MemoryUsed) > near*float64(n.MemoryLimit) {
			evidence = append(evidence, fmt.Sprintf("memory: %s used, the limit is %s", formatBytes(n.MemoryUsed), formatBytes(n.MemoryLimit)))
		}
		if isNearDiskAlarm(n) {
			evidence = append(evidence, fmt.Sprintf("disk: %s free, the limit is %s", formatBytes(n.DiskFree), formatBytes(n.DiskLimit)))
		}
		if n.FilesTotal > 0 && float64(n.FilesUsed) > near*float64(n.FilesTotal) {
			evidence = append(evidence, fmt.Sprintf("file descriptors: %d used of %d", n.FilesUsed, n.FilesTotal))
		}
		if len(evidence) == 0 {
			continue
		}
		found = append(found, Finding{
			Severity: Warning, Subject: fmt.Sprintf("node %q", n.Name), Summary: "RabbitMQ will soon block all publishers: this node is running out of something",
			Evidence: evidence,
			Notice:   "nothing yet",
			Remedy:   []string{"See which queues are large. Remove what nobody needs, or give the node more.", "rabbitmqctl list_queues name messages message_bytes memory"},
		})
	}
	return found
}

// isNearDiskAlarm reports whether a node has less than 1.5 times the free disk space at which its alarm goes off.
func isNearDiskAlarm(n management.Node) bool { return n.DiskLimit > 0 && 2*n.DiskFree < 3*n.DiskLimit }

// findBlockedConnections finds connections that RabbitMQ blocks although no node shows an alarm.
func findBlockedConnections(f *Facts) (found []Finding) {
	for _, n := range f.RabbitMQ.Nodes {
		if len(describeAlarms(n)) > 0 {
			return nil // the finding of findAlarms names the blocked connections
		}
	}
	for _, c := range f.RabbitMQ.Connections {
		if !isBlocked(c) {
			continue
		}
		found = append(found, Finding{
			Severity: Error, Subject: fmt.Sprintf("connection %q", c.Name),
			Summary:  "RabbitMQ takes no messages from this client",
			Evidence: []string{describeBlocked(c)},
			Notice:   "this client's messages do not arrive, and it gets no error",
			Remedy:   []string{"See whether a node has an alarm:", "rabbitmq-diagnostics alarms"},
			Limits:   "an alarm that ended a moment ago may still show",
		})
	}
	return found
}

// isBlocked reports whether RabbitMQ takes no messages from a connection. A "blocked" connection has tried to publish
// during an alarm. A "blocking" one will be blocked as soon as it tries.
func isBlocked(c management.Connection) bool { return c.State == "blocked" || c.State == "blocking" }

func describeBlocked(c management.Connection) string {
	return fmt.Sprintf("connection %q of user %q, client %q: %s", c.Name, c.User, c.ClientName, c.State)
}

// findSharedConnections finds connections that both consume and publish. RabbitMQ blocks a publisher's whole
// connection, and so its acknowledgements too. Nearly every client does this, so all share one remark.
func findSharedConnections(f *Facts) []Finding {
	consumes, publishes := map[string]bool{}, map[string]bool{}
	for _, c := range f.RabbitMQ.Channels {
		consumes[c.Connection] = consumes[c.Connection] || c.Consumers > 0
		publishes[c.Connection] = publishes[c.Connection] || c.Published > 0
	}
	var both []string
	for _, c := range f.RabbitMQ.Connections {
		if consumes[c.Name] && publishes[c.Name] {
			both = append(both, fmt.Sprintf("%q of user %q", c.Name, c.User))
		}
	}
	if len(both) == 0 {
		return nil
	}
	return []Finding{{
		Severity: Info, Subject: "connections",
		Summary:  fmt.Sprintf("when RabbitMQ blocks publishers, %s can acknowledge nothing either", count(int64(len(both)), "client")),
		Evidence: append([]string{"each consumes and publishes on one connection"}, truncateList(both)...),
		Notice:   "during an alarm these consumers stall as well",
		Remedy:   []string{"Open two connections, one to consume and one to publish."},
	}}
}

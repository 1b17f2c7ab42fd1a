package app

// The embedded broker stores billing.invoices and billing_invoices under one name, but a team's pattern billing.* means
// only the first. So each consumer records its queue's name in the broker's folder, as the empty file
// service-names/STREAM/NAME. Processes can add such files without a lock, and serve can read them inside a transaction.
// The consumer's metadata would need a request, and an update of it could undo another replica's new binding.

import (
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const serviceNamesFolder = "service-names"

// recordServiceName notes that a service consumes the queue STREAM/CONSUMER under this name. A failure must not stop the
// service: its queue then only lacks a team.
func (b *embeddedBroker) recordServiceName(full, name string) {
	stream, consumer, _ := strings.Cut(full, "/")
	name = path.Base(name)
	isValid := strings.Count(full, "/") == 1 && !strings.ContainsAny(full, `.\`) && stream != ""
	if !isValid || !strings.Contains(consumer, "_") { // without an underscore, the name is in no doubt
		return
	}
	folder := filepath.Join(b.folder, serviceNamesFolder, stream)
	err := os.MkdirAll(folder, 0o700)
	if err == nil {
		err = os.WriteFile(filepath.Join(folder, name), nil, 0o600)
	}
	if err != nil {
		slog.Warn("holdfast: the queue's name could not be recorded, so the patterns of teams and roles may miss it", "queue", name, "error", err)
	}
}

// noteListedNames takes the names in serve's file for those of the services, until a consumer records its own. Release
// 0.0.10 has recorded none. Only a name with a dot counts, since any other may have been copied from a list of queues.
func (b *embeddedBroker) noteListedNames(queues []Named) {
	for _, q := range queues {
		if strings.Contains(q.Name, ".") && !strings.ContainsAny(q.Name, "/*?") {
			b.listedNames.Store(q.Name, true)
		}
	}
}

// ServiceNames is one of the [broker.Tools]. Of several names for one queue, that with the most dots counts, so that
// somebody who consumes it once by its stored name does not give it to another team.
func (b *embeddedBroker) ServiceNames() map[string]string {
	found, _ := fs.Glob(os.DirFS(filepath.Join(b.folder, serviceNamesFolder)), "*/*") // only a bad pattern is an error
	for name := range b.listedNames.Range {
		found = append(found, name.(string))
	}
	slices.Sort(found)
	names := map[string]string{}
	for _, entry := range found {
		queue, name := consumerName(entry), path.Base(entry)
		if names[queue] == "" || strings.Count(name, ".") > strings.Count(names[queue], ".") {
			names[queue] = name
		}
	}
	return names
}

package sidecar

import "github.com/holdfast-mq/holdfast/internal/consumer/handlercall"

// inboxReport is what a worker or a program has seen of the inbox during its call with one message. The consumer needs
// it to notice a success without a commit, and a retry that is skipped because of the failed call's own record.
// docs/reference/formats.md has the fields.
type inboxReport struct {
	Record        string `json:"record"`
	New           bool   `json:"new"`
	RolledBack    bool   `json:"rolled_back"`
	Open          bool   `json:"open"`
	Duplicate     bool   `json:"duplicate"`
	DoneAtCommit  bool   `json:"done_at_commit"`
	Published     bool   `json:"published"`
	PublishFailed bool   `json:"publish_failed"`
	Together      bool   `json:"together"`
	WholeBatch    bool   `json:"whole_batch"`
}

// use returns the report's facts. shared says that the message was in a batch with others.
func (r inboxReport) use(shared bool) (use handlercall.InboxUse) {
	// If a batch fails as a whole, a message that had a transaction of its own is not the one that is unfinished.
	committedAlone := shared && r.WholeBatch && !r.Together
	for _, each := range [...]struct {
		holds bool
		fact  handlercall.InboxUse
	}{
		{r.New && !committedAlone, handlercall.Recorded},
		{r.RolledBack, handlercall.RolledBack},
		{r.Open, handlercall.LeftOpen},
		{r.Duplicate, handlercall.Duplicate},
		{r.DoneAtCommit, handlercall.DoneAtCommit},
		{r.Published, handlercall.Published},
		{r.PublishFailed, handlercall.PublishFailed},
	} {
		if each.holds {
			use |= each.fact
		}
	}
	return use
}

// reportInboxUse passes a report on to the consumer.
func (c *call) reportInboxUse(report inboxReport) {
	if report == (inboxReport{}) {
		return
	}
	memo := handlercall.MemoOf(c.ctx)
	memo.AddInboxUse(report.use(c.shared))
	memo.NameRecord(report.Record)
}

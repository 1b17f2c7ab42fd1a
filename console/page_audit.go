package console

import (
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

// auditPage is a page of the audit log, which says who did what, and why. Next is where the next page begins, or 0.
type auditPage struct {
	Events []failures.Event `json:"events"`
	Next   int64            `json:"next,omitempty"`
}

func (rc *requestContext) auditFilter() failures.AuditFilter {
	parseTime := func(text string) (time.Time, error) { return failures.ParseTime(text, time.Now()) }
	since := parseParam(&rc.params, "since", "an age such as 90m or 3d, or a date", parseTime)
	f := failures.AuditFilter{
		Actor: strings.TrimSpace(rc.params.text("actor")),
		Plan:  rc.params.number("plan"),
		Group: rc.params.text("group"),
		Since: since,
	}
	if rc.user.Via != viaToken { // a token of the configuration may have a person's name
		f.Reader = rc.user.Name
	}
	return f
}

func showAudit(rc *requestContext) (auditPage, error) {
	page, err := rc.scopedStore.Audit(rc.ctx, rc.auditFilter(), rc.params.paging())
	return auditPage{page.Items, page.Next}, err
}

func downloadAudit(rc *requestContext) (rawResponse, error) {
	f := rc.auditFilter()
	return rc.streamJSONLines("audit.jsonl", func(write func(any) error) error {
		paging := failures.Paging{Size: maxPageSize}
		for {
			page, err := rc.scopedStore.Audit(rc.ctx, f, paging)
			if err != nil {
				return err
			}
			for _, event := range page.Items {
				if err := write(event); err != nil {
					return err
				}
			}
			if page.Next == 0 {
				return nil
			}
			paging.From = page.Next
		}
	}), nil
}

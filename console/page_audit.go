package console

import (
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

type auditPage struct {
	Events []failures.Event `json:"events"`
	Next   int64            `json:"next,omitempty"`
}

func (rc *requestContext) auditFilter() failures.AuditFilter {
	since := parseParam(&rc.params, "since", "an age such as 90m or 3d, or a date", func(text string) (time.Time, error) { return failures.ParseTime(text, time.Now()) })
	return failures.AuditFilter{Actor: strings.TrimSpace(rc.params.text("actor")), Plan: rc.params.number("plan"), Group: rc.params.text("group"), Since: since}
}

func showAudit(rc *requestContext) (auditPage, error) {
	page, err := rc.scopedStore.Audit(rc.ctx, rc.auditFilter(), rc.params.paging())
	return auditPage{page.Items, page.Next}, err
}

func downloadAudit(rc *requestContext) (rawResponse, error) {
	f := rc.auditFilter()
	return rc.streamJSONLines("audit.jsonl", func(write func(any) error) error {
		for p := (failures.Paging{Size: 1000}); ; {
			page, err := rc.scopedStore.Audit(rc.ctx, f, p)
			for i := 0; err == nil && i < len(page.Items); i++ {
				err = write(page.Items[i])
			}
			p.From = page.Next
			if err != nil || p.From == 0 {
				return err
			}
		}
	}), nil
}

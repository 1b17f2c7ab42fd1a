package cmdutil

import (
	"errors"
	"strings"
	"testing"
)

func TestPrintError_says_once_what_several_queues_report_alike(t *testing.T) {
	refusal := errors.New("these messages failed in different queues")
	var out strings.Builder
	PrintError(&out, errors.Join(refusal, refusal, errors.New("mails: no permission")))
	if want := "holdfast: these messages failed in different queues\nholdfast: mails: no permission\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

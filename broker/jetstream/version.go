package jetstream

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
)

// Scheduled messages, which retries and holds need, came with NATS 2.12.
const (
	minMajorVersion = 2
	minMinorVersion = 12
)

func checkVersion(version string) error {
	major, rest, _ := strings.Cut(version, ".")
	minor, _, _ := strings.Cut(rest, ".")
	a, errA := strconv.Atoi(major)
	b, errB := strconv.Atoi(minor)
	switch {
	case errA != nil || errB != nil:
		return nil // a custom build: creating the streams will show what it supports
	case a > minMajorVersion || a == minMajorVersion && b >= minMinorVersion:
		return nil
	}
	return fmt.Errorf("%w: this is NATS %.20s, and scheduled messages need %d.%d or later", broker.ErrUnsupported, version, minMajorVersion, minMinorVersion)
}

package rocketmq

import (
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

const (
	// maxProperties is the limit on the total size of a message's properties.
	maxProperties = 32767

	// maxHeaders leaves room for failure headers, their texts and what the broker adds.
	maxHeaders = 28 << 10

	// sizeMargin is kept free for what is added to a copy on its way: the broker's
	// properties of a timer and of a delivery, a replay's stamp.
	sizeMargin = 1 << 10

	// maxText is the most bytes of an error text on a copy.
	maxText = 2 << 10
)

// outgoing is a message that is ready to be sent.
type outgoing struct {
	properties properties
	body       []byte
	flag       int
	sysFlag    int
	born       int64 // Unix ms
}

// copyRecord is a copy of m with the properties that want selects. Its body is the one that is stored, compressed if it was.
func copyRecord(m *record, want func(name string) bool) outgoing {
	return outgoing{
		properties: m.properties.copyHeaders(want), body: m.body, flag: m.flag, sysFlag: m.sysFlag & contentFlags, born: m.born,
	}
}

// copyWithCapture makes a copy with failure headers. They are written last, so the message's own properties cannot override
// them. Texts are cut to fit. free is negative if there is no room for the counts.
func copyWithCapture(m *record, c *broker.Capture) (out outgoing, free int) {
	out = copyRecord(m, exceptCapture)
	lean := *c
	lean.Error = ""
	lean.Cause = ""
	lean.Each(out.properties.set)
	free = maxProperties - sizeMargin - out.properties.size()
	out.setText(broker.HeaderError, c.Error, &free)
	out.setText(broker.HeaderCause, c.Cause, &free)
	return out, free
}

// copyForParking is like copyWithCapture, but cannot fail. Where there is no room, the largest properties of the message's own
// are left out, and left names them.
func copyForParking(m *record, c *broker.Capture) (out outgoing, left []string) {
	out, free := copyWithCapture(m, c)
	if free >= 0 {
		return out, nil
	}
	size := func(name string) int { return len(name) + len(out.properties[name]) }
	names := slices.DeleteFunc(slices.Collect(maps.Keys(out.properties)), broker.CaptureField)
	slices.SortFunc(names, func(a, b string) int { return size(b) - size(a) })
	const note = 1 << 10 // for their names
	for _, name := range names {
		if free >= note {
			break
		}
		free += size(name) + 2
		delete(out.properties, name)
		left = append(left, name)
	}
	out.properties.set(propertyLeftOut, broker.CutText(strings.Join(left, " "), note/2))
	return out, left
}

// propertyLeftOut names the properties that a parked copy had no room for.
const propertyLeftOut = broker.HeaderPrefix + "left-out"

// setText writes as much of s as there is room for.
func (m outgoing) setText(name, s string, free *int) {
	room := *free - len(name) - 2
	if s == "" || room <= 0 {
		return
	}
	m.properties.set(name, fingerprint.Shorten(s, min(room, maxText)))
	for len(m.properties[name]) > room { // replaced bytes take more room
		m.properties[name] = broker.CutText(m.properties[name], room)
	}
	*free -= len(name) + len(m.properties[name]) + 2
}

// setOriginKey sets the key that a copy to one queue shows. A broker drops a property without a value.
func (m outgoing) setOriginKey(key string) {
	if key != "" {
		m.properties.set(propertyKey, key)
	}
}

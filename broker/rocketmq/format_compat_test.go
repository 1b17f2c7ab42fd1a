package rocketmq

import "testing"

// Release 0.0.6 marks a message for one group like this. It can wait in the group's retry topic through an upgrade.
const releasedForGroup = "HOLDFAST_FOR_GROUP\x011\x02tenant\x01acme\x02"

func TestReleasedMessageForOneGroupPassesItsTagFilter(t *testing.T) {
	m := &record{reconsumed: 1, properties: readProperties(releasedForGroup)}
	if !parseTags("paid").takes(m, true) {
		t.Error("the filter drops it")
	}
	if headers := m.decode().Headers; headers["tenant"] != "acme" || headers["HOLDFAST_FOR_GROUP"] != nil {
		t.Errorf("the handler gets the headers %v", headers)
	}
	if m.properties[propertyForGroup] == "" {
		t.Error("this version writes another mark")
	}
}

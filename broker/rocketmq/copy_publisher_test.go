package rocketmq

import (
	"reflect"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestA_drained_message_keeps_its_compression_and_flags(t *testing.T) {
	for _, was := range []*record{
		{body: []byte("a"), flag: 7, born: 1},
		{body: deflated([]byte("a")), sysFlag: flagCompressed},
		{body: []byte("not zlib"), sysFlag: flagCompressed},
		{body: []byte("packed"), sysFlag: flagCompressed | compressionLZ4},
	} {
		was.properties = properties{propertyContentEncoding: "utf-8"}
		m := was.decode()
		if is := restoreRaw(&broker.Stored{Message: &m, Native: nativeFields(was, &m, &brokerNode{})}); !reflect.DeepEqual(is, was) {
			t.Errorf("%+v has become %+v", was, is)
		}
	}
}

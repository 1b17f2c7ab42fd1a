package content

import (
	"testing"

	"github.com/linkedin/goavro/v2"
)

func TestAvroBytesSurviveAnEdit(t *testing.T) {
	codec, _ := goavro.NewCodec(`"bytes"`)
	if text, encode := readAvro(codec, nil, []byte("\x02\xff")); encode == nil {
		t.Errorf("%s cannot be edited", text)
	}
}

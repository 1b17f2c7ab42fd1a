package dlqformat

import (
	"slices"
	"strings"
	"testing"
)

func TestSpringSerializer_is_undone_or_its_letter_is_refused(t *testing.T) {
	const undeserializable, ofListener = "org.springframework.kafka.support.serializer.DeserializationException", "shop.NoRate"
	for name, c := range map[string]struct {
		exception, kind, body, setting string
		want                           string // empty if the letter is unclear
		dropsType                      bool
	}{
		"broken_JSON":              {exception: undeserializable, kind: "[B", body: `"eyJhIg=="`, want: `{"a"`, dropsType: true},
		"binary":                   {exception: undeserializable, kind: "[B", body: `"AP8="`, want: "\x00\xff", dropsType: true},
		"twice":                    {exception: undeserializable, kind: "[B", body: `"ImUzMD0i"`, want: `{}`, dropsType: true},
		"once_or_twice":            {exception: undeserializable, kind: "[B", body: `"IkFQOD0i"`},
		"replaced_by_an_edit":      {exception: undeserializable, kind: "[B", body: `{}`, want: `{}`, dropsType: true},
		"JSON_without_a_type":      {exception: undeserializable, body: `"e30="`, want: `{}`},
		"binary_without_a_type":    {exception: undeserializable, body: `"AP8="`},
		"whole_by_a_setting":       {exception: undeserializable, kind: "[B", body: `"e30="`, setting: "body", want: `"e30="`},
		"listener_of_bytes":        {exception: ofListener, kind: "[B", body: `"e30="`},
		"listener_without_a_type":  {exception: ofListener, body: `"AP8="`},
		"bytes_by_a_setting":       {exception: ofListener, kind: "[B", body: `"e30="`, setting: "body:base64", want: `{}`, dropsType: true},
		"bytes_are_never_text":     {exception: ofListener, kind: "[B", body: `"e30="`, setting: "body:text"},
		"listener_of_text":         {exception: ofListener, kind: javaString, body: `"{\"a\":1}"`},
		"text_by_a_setting":        {exception: ofListener, kind: javaString, body: `"{\"a\":1}"`, setting: "body:text", want: `{"a":1}`, dropsType: true},
		"an_enum_that_fits_base64": {exception: ofListener, kind: "shop.State", body: `"PAID"`, want: `"PAID"`},
	} {
		for _, prefix := range []string{"kafka_dlt-", "kafka_", "x-"} {
			t.Run(name+"/"+prefix, func(t *testing.T) {
				if err := CheckPayload(c.setting); c.setting != "" && err != nil {
					t.Fatal(err)
				}
				l := kafkaLetter(c.body)
				l.Custom.Payload = strings.Fields(c.setting)
				l.Headers[prefix+"original-topic"] = "t"
				l.Headers[prefix+"exception-fqcn"] = c.exception
				l.Headers[springTypeHeader] = c.kind
				if c.want == "" {
					if Refusal(l) == "" || !NeedsPayloadField(l) {
						t.Errorf("it is not refused as unclear: %s", reading(l))
					}
					return
				}
				if Refusal(l) != "" || string(PayloadOf(l).Body) != c.want || slices.Contains(AddedFields(l.Headers, l.Custom), springTypeHeader) != c.dropsType {
					t.Errorf("%q, without %v", reading(l), AddedFields(l.Headers, l.Custom))
				}
			})
		}
	}
}

func TestSpringSerializer_of_the_key_refuses_the_letter(t *testing.T) {
	l := kafkaLetter(`{}`)
	l.Key = `"AP8="`
	l.Headers["kafka_dlt-key-exception-fqcn"] = "org.springframework.kafka.support.serializer.DeserializationException"
	if got := Refusal(l); !strings.Contains(got, "another key") {
		t.Errorf("the refusal is %q", got)
	}
}

func TestSpringSerializer_without_types_may_have_encoded_the_key_too(t *testing.T) {
	l := kafkaLetter(`"e30="`)
	l.Key = `"AP8="`
	l.Headers["kafka_dlt-original-topic"] = "t"
	l.Headers["kafka_dlt-exception-fqcn"] = "org.springframework.kafka.support.serializer.DeserializationException"
	if got := Refusal(l); !strings.Contains(got, "another key") {
		t.Errorf("the refusal is %q", got)
	}
}

func TestQuarkus_value_in_base64_is_restored(t *testing.T) {
	l := kafkaLetter(`"AP8="`)
	l.Headers["deserialization-failure-topic"] = "t"
	l.Headers["deserialization-failure-reason"] = "no JSON"
	l.Headers["deserialization-failure-data"] = []byte("\x00\xff")
	if got := PayloadOf(l).Body; string(got) != "\x00\xff" {
		t.Errorf("the body is %q", got)
	}
}

package kafka

// The failure headers of a record take about 700 bytes as a [broker.Capture], which would be most of the memory of a key
// in the pages. But in an incident most of them are the same for all records, so each keeps only those that differ.

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/holdfast-mq/holdfast/broker"
)

// commonHeaders has the first value that was seen of each failure header. Packed headers are only for this process. Each
// is twice its index here, plus 1 if its length and its value follow.
type commonHeaders []kgo.RecordHeader

// pack returns the failure headers among all in their packed form.
func (common *commonHeaders) pack(all []kgo.RecordHeader) string {
	packed := make([]byte, 0, 256)
	for _, h := range all {
		if !broker.CaptureField(h.Key) {
			continue
		}
		i := slices.IndexFunc(*common, func(c kgo.RecordHeader) bool { return c.Key == h.Key })
		if i < 0 {
			i, *common = len(*common), append(*common, cloneHeaders([]kgo.RecordHeader{h})...)
		}
		if string((*common)[i].Value) == string(h.Value) {
			packed = binary.AppendUvarint(packed, uint64(2*i))
		} else {
			packed = append(binary.AppendUvarint(binary.AppendUvarint(packed, uint64(2*i+1)), uint64(len(h.Value))), h.Value...)
		}
	}
	return string(packed)
}

func (common commonHeaders) unpack(packed string) (all []kgo.RecordHeader) {
	for r := (&numberReader{data: []byte(packed)}); len(r.data) > 0 && !r.failed; {
		tag := r.number(int64(2*len(common) - 1))
		h := common[tag/2]
		if tag%2 == 1 {
			h.Value = r.bytes(int(r.number(math.MaxInt32)))
		}
		all = append(all, h)
	}
	return all
}

// packFailure returns f with headers, which are its failure headers, in place of its capture.
func (ks *pagedKeys) packFailure(f *failure, headers []kgo.RecordHeader) *failure {
	packed := *f
	packed.capture, packed.packed = nil, ks.common.pack(headers)
	return &packed
}

// failureOf returns the failure of e with its capture, also if e is in the pages. It is nil if a note was invalid.
func (ks *pagedKeys) failureOf(e *entry) *failure {
	if e.failure == nil || e.failure.capture != nil {
		return e.failure
	}
	headers, f := ks.common.unpack(e.failure.packed), *e.failure
	queue, _ := lastHeader(headers, broker.HeaderQueue)
	if f.capture, f.packed = captureIn(headers, string(queue)), ""; f.capture == nil {
		return nil
	}
	return &f
}

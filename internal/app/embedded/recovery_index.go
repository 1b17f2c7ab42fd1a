package embedded

import (
	"encoding/binary"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/avl"
)

// warnOfMissingBlocks compares the blocks with the index, before the server replaces that. The server warns only as it does
// after any kill. wasStopped says that the last server has stopped cleanly, and so has left a current index.
func (s *storedStream) warnOfMissingBlocks(wasStopped bool, log *slog.Logger) {
	const text = "holdfast: the embedded broker has found a file of messages missing or empty, and the messages there are lost"
	if s.hasLostMessagesFolder() {
		log.Warn(text, "folder", s.path(messagesName))
		return
	}
	index, _ := s.readIfListed(filepath.Join(messagesName, indexName)) // without it, nothing can be told
	newest := s.newestBlock()
	for _, number := range blocksWithMessages(index) {
		name := filepath.Join(messagesName, strconv.FormatUint(number, 10)+blockSuffix)
		file := s.files[name]
		isEmptied := file != nil && file.Size() == 0
		// Since an older index, the server may have removed a block whose messages are done. But it begins a newer one first.
		isRemoved := file == nil && (wasStopped || number > newest)
		if isEmptied || isRemoved {
			log.Warn(text, "file", s.path(name))
		}
	}
}

// hasLostMessagesFolder relies on the server making that folder before the description. Only a purge renames it for a moment.
func (s *storedStream) hasLostMessagesFolder() bool {
	isPurging := !isMissing(s.path("__msgs__")) || !isMissing(s.path("__new_msgs__"))
	return s.files[server.JetStreamMetaFile] != nil && isMissing(s.path(messagesName)) && !isPurging
}

func (s *storedStream) newestBlock() (newest uint64) {
	for name := range s.files {
		if number, err := strconv.ParseUint(strings.TrimSuffix(filepath.Base(name), blockSuffix), 10, 32); err == nil {
			newest = max(newest, number)
		}
	}
	return newest
}

// blocksWithMessages returns their numbers. It returns none for an index that is torn, or of another version.
func blocksWithMessages(index []byte) (numbers []uint64) {
	const mark, version, checksumsSize = 11, 4, 16
	if len(index) < 2 || index[0] != mark || index[1] != version {
		return nil
	}
	r := indexReader{rest: index[2:]}
	r.skipNumbers(6) // the stream's totals, sequences and times
	for subjects := r.number(); subjects > 0 && len(r.rest) > 0; subjects-- {
		r.skipBytes(r.number())
		r.skipNumbers(3) // its count, and its first and last block
	}
	for blocks := r.number(); blocks > 0 && len(r.rest) > 0; blocks-- {
		number := r.number()
		if bytes := r.number(); bytes > 0 {
			numbers = append(numbers, number)
		}
		r.skipNumbers(4) // sequences and times
		deleted := r.number()
		r.skipNumbers(2) // counts of timers
		if deleted > 0 {
			r.skipSequenceSet()
		}
	}
	r.skipNumbers(1) // the last block
	if len(r.rest) != checksumsSize {
		return nil
	}
	return numbers
}

// indexReader has nothing left after an error.
type indexReader struct{ rest []byte }

func (r *indexReader) number() uint64 {
	number, size := binary.Uvarint(r.rest)
	if size <= 0 {
		r.rest = nil
		return 0
	}
	r.rest = r.rest[size:]
	return number
}

func (r *indexReader) skipNumbers(n int) {
	for range n {
		r.number()
	}
}

func (r *indexReader) skipBytes(n uint64) { r.rest = r.rest[min(n, uint64(len(r.rest))):] }

func (r *indexReader) skipSequenceSet() {
	_, size, err := avl.Decode(r.rest)
	if err != nil {
		r.rest = nil
		return
	}
	r.rest = r.rest[size:]
}

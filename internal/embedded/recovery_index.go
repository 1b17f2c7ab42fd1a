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

// The NATS server keeps a stream's messages in numbered block files, and lists them in an index. If a block is missing
// or empty, the server rebuilds the index without it, and logs only what it logs after any kill. This file reads the
// old index first, so that the loss is reported.

// warnOfMissingBlocks logs each block that has messages according to the index, but is missing or empty. stoppedCleanly
// says that the last server has left a current index.
func (s *storedStream) warnOfMissingBlocks(stoppedCleanly bool, log *slog.Logger) {
	const text = "holdfast: the embedded broker has found a file of messages missing or empty, and the messages there are lost"
	if s.hasLostMessagesFolder() {
		log.Warn(text, "folder", s.path(messagesName))
		return
	}
	index, _ := s.readIfPresent(filepath.Join(messagesName, indexName)) // without an index, nothing can be checked
	newest := s.newestBlock()
	for _, number := range blocksWithMessages(index) {
		name := filepath.Join(messagesName, strconv.FormatUint(number, 10)+blockSuffix)
		file := s.files[name]
		isEmptied := file != nil && file.Size() == 0
		// After a kill the index may be old, so a missing block need not be lost: the server removes a block once all
		// its messages are done. But it creates a newer block before that. If none exists, the block is lost.
		isRemoved := file == nil && (stoppedCleanly || number > newest)
		if isEmptied || isRemoved {
			log.Warn(text, "file", s.path(name))
		}
	}
}

// hasLostMessagesFolder reports whether the whole folder of blocks is gone. The server creates that folder before the
// stream's metadata file, so a stream with that file must have it. The exception is a purge, which renames the folder
// for a moment.
func (s *storedStream) hasLostMessagesFolder() bool {
	isPurging := !isMissing(s.path("__msgs__")) || !isMissing(s.path("__new_msgs__"))
	return s.files[server.JetStreamMetaFile] != nil && isMissing(s.path(messagesName)) && !isPurging
}

// newestBlock returns the highest number among the stream's blocks, whose files are named like 7.blk, or 0.
func (s *storedStream) newestBlock() (newest uint64) {
	for name := range s.files {
		if number, err := strconv.ParseUint(strings.TrimSuffix(filepath.Base(name), blockSuffix), 10, 32); err == nil {
			newest = max(newest, number)
		}
	}
	return newest
}

// blocksWithMessages parses the server's index file, and returns the numbers of the blocks that have messages. It
// returns none for an index that is torn, or of another version.
func blocksWithMessages(index []byte) (numbers []uint64) {
	const magic, version, checksumsSize = 11, 4, 16
	if len(index) < 2 || index[0] != magic || index[1] != version {
		return nil
	}
	r := indexReader{rest: index[2:]}
	r.skipNumbers(6) // the stream's totals, sequences and times
	for subjects := r.number(); subjects > 0 && len(r.rest) > 0; subjects-- {
		r.skipBytes(r.number()) // the subject, after its length
		r.skipNumbers(3)        // its count, and its first and last block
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
			r.skipSequenceSet() // of the deleted messages
		}
	}
	r.skipNumbers(1) // the last block
	if len(r.rest) != checksumsSize {
		return nil
	}
	return numbers
}

// indexReader reads the varints of an index. After an error, rest is empty, and each number is 0.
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

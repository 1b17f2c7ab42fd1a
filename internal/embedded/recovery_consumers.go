package embedded

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/minio/highwayhash"
	"github.com/nats-io/nats-server/v2/server"
)

// The NATS server keeps a folder for each consumer, with its description (the metadata file and its checksum) and its
// position. At its start, the server skips a consumer whose files it cannot read, and an interest stream then drops the
// messages that waited for that consumer. So these files are checked first.

// positionName is the file that says which messages a consumer has got and acknowledged.
const positionName = "o.dat"

// prepareConsumers repairs or refuses each consumer that the server would skip.
func (s *storedStream) prepareConsumers(log *slog.Logger) error {
	consumers := map[string]bool{}
	for name := range s.files {
		if folder := filepath.Dir(name); filepath.Dir(folder) == consumersName { // name is obs/CONSUMER/FILE
			consumers[folder] = true
		}
	}
	for folder := range consumers {
		if err := s.prepareConsumer(folder, log); err != nil {
			return err
		}
	}
	return nil
}

// prepareConsumer removes a damaged file of one consumer if that loses no message, and otherwise fails.
func (s *storedStream) prepareConsumer(folder string, log *slog.Logger) error {
	descriptionFile := filepath.Join(folder, server.JetStreamMetaFile)
	positionFile := filepath.Join(folder, positionName)
	description, err := s.readIfPresent(descriptionFile)
	if err != nil {
		return unreadableConsumerError(s.path(folder), err)
	}
	position, err := s.readIfPresent(positionFile)
	if err != nil {
		return unreadableConsumerError(s.path(folder), err)
	}
	var config server.FileConsumerInfo
	isReadable := json.Unmarshal(description, &config) == nil
	hasMetaAndSum := s.files[descriptionFile] != nil && s.files[filepath.Join(folder, server.JetStreamMetaFileSum)] != nil
	switch {
	case hasMetaAndSum && !isReadable && len(position) > 0: // it was in use, and its settings are lost
		return unreadableConsumerError(s.path(folder), fmt.Errorf("%s is damaged", server.JetStreamMetaFile))
	case !hasMetaAndSum || !isReadable:
		// A crash has cut off its creation or deletion. The description must go: while an old one exists, the server
		// writes no new one when the consumer is created again.
		if len(position) > 0 {
			log.Warn("holdfast: the embedded broker starts without a consumer whose files are incomplete: unless it was deleted, declare its queue again", "folder", s.path(folder))
		}
		return s.remove(descriptionFile)
	}
	if err := s.repairChecksum(folder, description, log); err != nil {
		return unreadableConsumerError(s.path(folder), err)
	}
	switch {
	case len(position) == 0 || isValidPosition(position):
		return nil
	case config.DeliverPolicy != server.DeliverAll:
		// The position is damaged. Without it, such a consumer could start after messages that it has not got.
		return unreadableConsumerError(s.path(folder), errors.New(positionName+" is damaged"))
	}
	// The position is damaged, but this consumer starts from the beginning, so it misses nothing.
	log.Warn("holdfast: the embedded broker has found a consumer's position damaged, and delivers the messages of its stream again", "file", s.path(positionFile))
	return s.remove(positionFile)
}

// repairChecksum makes the checksum fit a readable description. A crash between the writing of the two files leaves
// them apart, and the server would then skip the consumer.
func (s *storedStream) repairChecksum(folder string, description []byte, log *slog.Logger) error {
	file := s.path(filepath.Join(folder, server.JetStreamMetaFileSum))
	stored, err := os.ReadFile(file)
	want := consumerChecksum(filepath.Base(s.path(".")), filepath.Base(folder), description)
	if err != nil || bytes.Equal(stored, want) {
		return err
	}
	log.Warn("holdfast: the embedded broker has found a consumer's checksum wrong, and goes on with its stored settings", "file", file)
	return os.WriteFile(file, want, 0o600)
}

// consumerChecksum returns what the server writes beside a consumer's description.
func consumerChecksum(stream, consumer string, description []byte) []byte {
	key := sha256.Sum256([]byte(stream + "/" + consumer))
	return hex.AppendEncode(nil, binary.LittleEndian.AppendUint64(nil, highwayhash.Sum64(description, key[:])))
}

// readIfPresent returns the content of a file of the stream, or nil if there is no such file.
func (s *storedStream) readIfPresent(name string) ([]byte, error) {
	if s.files[name] == nil {
		return nil, nil
	}
	return os.ReadFile(s.path(name))
}

func unreadableConsumerError(dir string, why error) error {
	return fmt.Errorf("embedded: consumer %q cannot be read (%w): put a good copy of %s in its place, or move it away and declare its queue again",
		filepath.Base(dir), why, dir)
}

// isValidPosition reports whether content has the form that the server decodes: a magic byte, a version, and then
// varints. It accepts a version that it does not know, and leaves that to the server.
func isValidPosition(content []byte) bool {
	const magic, version = 22, 2
	if len(content) < 2 || content[0] != magic || content[1] == 0 {
		return false
	}
	if content[1] != version {
		return true
	}
	var numbers []uint64
	for rest := content[2:]; len(rest) > 0; {
		number, size := binary.Uvarint(rest)
		if size <= 0 {
			return false
		}
		numbers = append(numbers, number)
		rest = rest[size:]
	}
	// Four sequences are followed by the count of pending messages, a time if there are any, and three numbers for
	// each.
	const sequences = 4
	if len(numbers) <= sequences {
		return false
	}
	pending := numbers[sequences]
	const countAndTime, numbersPerMessage = 2, 3
	roomForPending := max(len(numbers)-sequences-countAndTime, 0) / numbersPerMessage
	return pending <= uint64(roomForPending)
}

package embedded

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// When it starts, the NATS server reads the streams in its folder. Each has a description (its metadata file), blocks
// of messages, and files for its consumers. If some are damaged, the server can lose data, and at most logs that. These
// are the ways, each with the function that guards against it:
//
//   - It deletes a stream if any step of opening it fails. listStreams refuses the causes that can be seen beforehand,
//     and a backup undoes the others, such as a disk that is full or fails.
//   - It skips a stream whose description it cannot read: checkLoaded.
//   - It skips a consumer whose files it cannot read, and an interest stream then drops that consumer's messages:
//     prepareConsumers.
//   - It cuts a block off at the first damaged message: warnOfShortenedBlocks.
//   - It goes on without a block that is missing or empty: warnOfMissingBlocks.

// startAndCheckFolder starts the server, and returns when it has read the folder. It fails if a stream or a consumer
// would be lost.
func (s *Server) startAndCheckFolder() error {
	b := backup{dir: s.dir}                // second hard links to the streams' files
	if _, err := b.restore(); err != nil { // if the last start was killed, its backup is still there
		return err
	}
	if err := b.remove(); err != nil {
		return err
	}
	streams, err := s.prepareStreams()
	if err != nil {
		return err
	}
	if err := b.create(streams); err != nil {
		return err
	}
	s.nats.Start()
	s.warnOfShortenedBlocks(streams, b)
	deletedByServer, err := b.restore() // puts back the streams that it has failed to open
	if err != nil {
		return err
	}
	_ = b.remove() // some file systems cannot remove a link to an open file; the next start removes what is left
	if len(deletedByServer) > 0 {
		return s.unreadableStreamError(deletedByServer[0])
	}
	if err := s.checkStarted(); err != nil {
		return err
	}
	return s.checkLoaded(streams)
}

// prepareStreams lists the streams, and repairs what the server would skip or crash on. It changes no file unless it
// can open all of them.
func (s *Server) prepareStreams() ([]storedStream, error) {
	streams, err := listStreams(s.dir)
	if err != nil {
		return nil, err
	}
	for i := range streams {
		streams[i].warnOfMissingBlocks(s.lock.lastStopWasClean, s.logger)
		if err := streams[i].prepareConsumers(s.logger); err != nil {
			return nil, err
		}
		if err := streams[i].removeUnsafeIndex(); err != nil {
			return nil, err
		}
	}
	return streams, nil
}

// checkStarted checks that the server is fully up. The server reports startup failures only in its log.
func (s *Server) checkStarted() error {
	if why := s.log.fatalLine(); why != "" {
		return fmt.Errorf("embedded: the broker on %s did not start: %s", s.dir, why)
	}
	if !s.nats.JetStreamEnabled() {
		return fmt.Errorf("embedded: the broker on %s did not start: no JetStream; %s", s.dir, s.log.recentLines())
	}
	return nil
}

// checkLoaded refuses a folder if the server has started without a consumer, or without a stream that has messages. The
// server only logs that, and creating the stream again would overwrite its messages.
func (s *Server) checkLoaded(streams []storedStream) error {
	account, err := s.nats.JszAccount(&server.JSzOptions{Account: globalAccount, Streams: true}) // its loaded streams
	if err != nil {
		return fmt.Errorf("embedded: the broker on %s: %w", s.dir, err)
	}
	isLoaded := map[string]bool{}
	for _, stream := range account.Streams {
		isLoaded[stream.Name] = true
	}
	for _, stream := range streams {
		if isLoaded[stream.name] {
			continue
		}
		if stream.hasMessages() {
			return s.unreadableStreamError(stream.name)
		}
		// A crash has cut off the stream's creation. Remove its description: if the stream were created again over an
		// old one, the server would write no checksum for it.
		if err := stream.remove(server.JetStreamMetaFile); err != nil {
			return err
		}
	}
	if stream, consumer, why := s.log.firstSkippedConsumer(); stream != "" {
		return unreadableConsumerError(filepath.Join(streamsDir(s.dir), stream, consumersName, consumer), errors.New(why))
	}
	return nil
}

func (s *Server) unreadableStreamError(name string) error {
	dir := filepath.Join(streamsDir(s.dir), name)
	if isMissing(dir) {
		return fmt.Errorf("embedded: stream %q cannot be read, and the server has deleted it: put a good copy of %s in its place (%s)", name, dir, s.log.recentLines())
	}
	return fmt.Errorf("embedded: stream %q cannot be read and its messages are still there: if the disk is full, make room; otherwise put a good copy of %s in its place, or move it away (%s)",
		name, dir, s.log.recentLines())
}

// warnOfShortenedBlocks logs each block that the server has truncated at a damaged message. The start goes on, because
// a kill, a power loss or a full disk can leave half a message, and those should need no person.
func (s *Server) warnOfShortenedBlocks(streams []storedStream, b backup) {
	for _, stream := range streams {
		for name, before := range stream.files {
			if !strings.HasSuffix(name, blockSuffix) {
				continue
			}
			if lost := b.bytesCutOff(stream, name, before); lost > 0 {
				s.logger.Warn("holdfast: the embedded broker has cut off the end of a torn or damaged file, and the messages there are lost. "+
					"A kill or a full disk tears at most one, which was never confirmed",
					"file", stream.path(name), "bytes_lost", lost, "bytes_kept", before.Size()-lost)
			}
		}
	}
}

package triage

import (
	"cmp"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/optional"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
)

// Entry describes a failed message for JSON output and for exports. Many of its fields come from Holdfast's failure
// headers, and [broker.Capture] explains those. Position counts from 1.
type Entry struct {
	Type      string `json:"type"` // always "message"
	Queue     string `json:"queue"`
	Position  int    `json:"position"`
	ID        string `json:"id,omitempty"` // from the failure headers
	MessageID string `json:"message_id,omitempty"`

	// Library is another library that has given up on the message. Task is its name for
	// the function or type that failed. ID, Attempt and Error then come from that
	// library.
	Library string `json:"library,omitempty"`
	Task    string `json:"task,omitempty"`

	// LibraryID is the id that Library knows, if a replay has given the message another ID.
	LibraryID string `json:"library_id,omitempty"`

	// DeletedBy tells people what will remove the message from Queue, if its library
	// arranges for that.
	DeletedBy string `json:"deleted_by,omitempty"`

	Group       string        `json:"group"` // the id of its [Group]
	Reason      broker.Reason `json:"reason,omitempty"`
	Attempt     int           `json:"attempt,omitempty"`
	Lap         int           `json:"lap"` // how often it has waited in the hold queue
	Crashes     int           `json:"crashes"`
	Error       string        `json:"error,omitempty"`
	ErrorSHA256 string        `json:"error_sha256,omitempty"`
	Cause       string        `json:"cause,omitempty"`

	// OriginQueue is the queue in which the message has failed, and Exchange and Key say how it was first published.
	// They come from headers, some of which a producer can forge: see [ReplayOptions].AcceptOrigin.
	OriginKnown   bool   `json:"origin_known"`             // OriginQueue is not empty
	OriginHearsay bool   `json:"origin_hearsay,omitempty"` // its producer may have chosen Exchange and Key
	QueueHearsay  bool   `json:"queue_hearsay,omitempty"`  // OriginQueue is not confirmed either
	OriginQueue   string `json:"origin_queue,omitempty"`
	Exchange      string `json:"exchange"`
	Key           string `json:"key"`

	// PossibleQueues replaces OriginQueue if Exchange and Key lead to several queues.
	PossibleQueues []string `json:"possible_queues,omitempty"`

	FirstFailedAt time.Time `json:"first_failed_at,omitzero"`
	FailedAt      time.Time `json:"failed_at,omitzero"`
	FirstError    string    `json:"first_error,omitempty"`
	Failures      int       `json:"failures,omitempty"`
	ErrorType     string    `json:"error_type,omitempty"`
	Host          string    `json:"host,omitempty"`
	Release       string    `json:"release,omitempty"`
	Token         string    `json:"token,omitempty"`

	DeadLettered string  `json:"dead_lettered,omitempty"` // the broker's reason for moving it here, such as "rejected"
	Deaths       []Death `json:"deaths,omitempty"`
	CaptureError string  `json:"capture_error,omitempty"` // why its failure headers are invalid

	// InPlace says that it was only listed in Queue, and has waited in OriginQueue: see [broker.Stored].InPlace.
	InPlace bool `json:"in_place,omitempty"`

	// Removal is set if the export has also removed the message from its queue. It identifies that run of the export,
	// so that equal messages of two runs get different lines. It is "store" for a message that was rescued from the
	// failure store, and Position is then its number there.
	Removal string `json:"removal,omitempty"`

	Replays  int64  `json:"replays"`
	ReplayID string `json:"replay_id,omitempty"`

	CorrelationID   string    `json:"correlation_id,omitempty"`
	ReplyTo         string    `json:"reply_to,omitempty"`
	ContentType     string    `json:"content_type,omitempty"`
	ContentEncoding string    `json:"content_encoding,omitempty"`
	MessageType     string    `json:"message_type,omitempty"`
	AppID           string    `json:"app_id,omitempty"`
	Priority        uint8     `json:"priority,omitempty"`
	Timestamp       time.Time `json:"timestamp,omitzero"`

	// UserID is RabbitMQ's user-id, and ExpirationMS the producer's expiration in milliseconds. They are set if [Detail]
	// asks for Headers and Body without Text, as an export does.
	UserID       string `json:"user_id,omitempty"`
	ExpirationMS int64  `json:"expiration_ms,omitempty"`

	// FarTimestamp replaces a Timestamp that RFC 3339 cannot write, in seconds since 1970.
	// Producers that send milliseconds have such timestamps.
	FarTimestamp int64 `json:"far_timestamp,omitempty"`

	// Binary has the exact bytes of those properties that are not UTF-8, by their names in
	// JSON. A JSON string cannot hold them. It also has a Kafka key that is empty, but not null.
	Binary map[string][]byte `json:"binary,omitempty"`

	Headers map[string]Value `json:"headers,omitempty"`

	// Size is the length of the body in bytes. Body is the body, in base64 in JSON.
	// BodyText is the same as text, if it is text. BodyCut is true if both contain only
	// the beginning.
	Size     int    `json:"size"`
	Body     []byte `json:"body,omitempty"`
	BodyText string `json:"body_text,omitempty"`
	BodyCut  bool   `json:"body_cut,omitempty"`

	// Envelope names a wrapping that the driver has taken off the body, such as "SNS". Wire is the message as it was
	// written ([broker.Message].Wire), from which an import restores that wrapping. Wire is set if [Detail] asks for
	// Headers and Body without Text, as an export does.
	Envelope string `json:"envelope,omitempty"`
	Wire     string `json:"wire,omitempty"`

	// Decoded is the text of an encoded body, or its beginning if DecodedCut is true. DecodedFrom names the encodings.
	Decoded     string `json:"decoded,omitempty"`
	DecodedFrom string `json:"decoded_from,omitempty"`
	DecodedCut  bool   `json:"decoded_cut,omitempty"`

	// NotDecoded says why the body, or a part of it, could not be read.
	NotDecoded string `json:"not_decoded,omitempty"`
}

// Detail says how much of a message an [Entry] shows.
type Detail struct {
	Headers bool

	// Body shows the first Bytes of the body, or all of it if Bytes is 0. Text also
	// shows it as text.
	Body  bool
	Bytes int
	Text  bool

	// NoGroup leaves Group empty. Finding the group takes most of the time.
	NoGroup bool
}

// NewEntry describes m.
func NewEntry(m *broker.Stored, show Detail) Entry {
	record := libraryRecord(m)
	from := originOf(m)
	e := Entry{
		Type: "message", Queue: m.Queue, Position: m.Position + 1,
		MessageID: m.Message.ID, Lap: m.Message.Lap, InPlace: m.InPlace != "",
		OriginKnown: from.Queue != "", OriginHearsay: from.routeUntrusted(), QueueHearsay: from.queueUnconfirmed(),
		OriginQueue: from.Queue, Exchange: from.Exchange, Key: from.Key,
		FailedAt: jsonSafeTime(FailedAt(m)), DeadLettered: m.DeadLettered, Deaths: Deaths(m),
		Replays: Replays(m), ReplayID: ReplayID(m),
		CorrelationID: m.Message.CorrelationID, ReplyTo: m.Message.ReplyTo,
		ContentType: m.Message.ContentType, ContentEncoding: m.Message.ContentEncoding,
		MessageType: m.Message.Type, AppID: m.Message.AppID, Timestamp: jsonSafeTime(m.Message.Timestamp),
		Size: len(m.Message.Body), Priority: priorityOf(m), Envelope: dlqformat.EnvelopeName(m.Native),
	}
	if from.Queue == "" && len(boundQueues(m)) > 0 { // the queues to which its recorded route leads
		e.PossibleQueues = boundQueues(m)
	}
	if !show.NoGroup {
		e.Group = fingerprint.ID(failureText(m, record))
	}
	if e.Timestamp.IsZero() && !m.Message.Timestamp.IsZero() { // jsonSafeTime has dropped it
		e.FarTimestamp = m.Message.Timestamp.Unix()
	}
	if m.CaptureErr != nil {
		e.CaptureError = m.CaptureErr.Error()
	}
	if m.Capture != nil {
		e.setCapture(m.Capture)
	}
	if !parkedByHoldfast(m) { // another library's record may then be newer than Holdfast's headers
		e.setLibraryRecord(record)
	}
	if isExport := show.Headers && show.Body && !show.Text; isExport {
		e.Wire = m.Native[dlqformat.SQSWireKey]
		e.UserID = m.Native[optional.NativeUserID]
		e.ExpirationMS = m.Expiration.Milliseconds()
	}
	if show.Headers {
		e.setHeaders(m)
	}
	if show.Body {
		e.setBody(m.Message.Body, show)
		if show.Text {
			e.setDecoded(m.Message, show)
		}
	}
	return e
}

func (e *Entry) setHeaders(m *broker.Stored) {
	e.Headers = typed.Table(m.Message.Headers)
	e.Binary = binaryProperties(*e)
	if e.Key == "" && m.Native[dlqformat.KafkaEmptyKey] != "" {
		e.Binary["key"] = []byte{} // Kafka tells an empty key from none, and Key cannot
	}
}

// priorityOf returns the priority of m. A message that was loaded from the failure store has its priority among the
// driver's own fields, in m.Native.
func priorityOf(m *broker.Stored) uint8 {
	stored, _ := strconv.ParseUint(cmp.Or(m.Native["priority"], "0"), 10, 8)
	return cmp.Or(m.Message.Priority, uint8(stored))
}

// properties returns the string fields in which a producer may put any bytes.
func (e *Entry) properties() map[string]*string {
	return map[string]*string{
		"message_id": &e.MessageID, "correlation_id": &e.CorrelationID, "reply_to": &e.ReplyTo, "key": &e.Key,
		"content_type": &e.ContentType, "content_encoding": &e.ContentEncoding, "message_type": &e.MessageType, "app_id": &e.AppID,
		"user_id": &e.UserID,
	}
}

// binaryProperties returns the value for [Entry].Binary. It takes e by value, because with a pointer every entry of
// [NewEntry] would escape to the heap.
func binaryProperties(e Entry) map[string][]byte {
	exact := map[string][]byte{}
	for name, text := range e.properties() {
		if !utf8.ValidString(*text) {
			exact[name] = []byte(*text)
		}
	}
	return exact
}

// restoreBinary puts the exact bytes of e.Binary back into the properties, after JSON has damaged them.
func (e *Entry) restoreBinary() {
	for name, text := range e.properties() {
		if exact, there := e.Binary[name]; there {
			*text = string(exact)
		}
	}
}

func (e *Entry) setCapture(c *broker.Capture) {
	e.ID = c.ID
	e.Reason = c.Reason
	e.Attempt = c.Attempt
	e.Lap = c.Lap
	e.Crashes = c.Crashes
	e.Error = c.Error
	e.ErrorSHA256 = c.ErrorSHA256
	e.Cause = c.Cause
	e.FirstFailedAt = jsonSafeTime(c.FirstFailedAt)
	e.FirstError = c.FirstError
	e.Failures = c.Failures
	e.ErrorType = c.Type
	e.Host = c.Host
	e.Release = c.Release
	e.Token = c.Token
}

// setLibraryRecord adds what another library has recorded when it gave up on the message.
func (e *Entry) setLibraryRecord(record dlqformat.Record) {
	e.Library = record.Library
	e.Task = record.Task
	e.DeletedBy = record.DeletedBy
	e.ID = cmp.Or(e.ID, record.ID)
	if record.ID != e.ID {
		e.LibraryID = record.ID
	}
	attempts := cmp.Or(record.Attempts, countRejections(e.Deaths, e.OriginQueue))
	if attempts > 0 || record.Library != "" { // even 0 then replaces the count from Holdfast's headers
		e.Attempt = attempts
	}
	if record.Error != "" { // any error in Holdfast's headers is then from a failure before the last replay
		e.Error = record.Error
		e.ErrorSHA256 = ""
		e.ErrorType = record.ErrorType
		e.Cause = record.Cause
		e.Host = record.Host
		e.Release = record.Release
	}
}

func (e *Entry) setBody(body []byte, show Detail) {
	if show.Bytes > 0 && len(body) > show.Bytes {
		body = body[:show.Bytes]
		e.BodyCut = true
	}
	e.Body = body
	if text := trimPartialRune(body, e.BodyCut); show.Text && utf8.Valid(text) {
		e.BodyText = string(text)
	}
}

// trimPartialRune drops a partial character at the end of a truncated body.
func trimPartialRune(body []byte, cut bool) []byte {
	if !cut {
		return body
	}
	for i := 1; i < utf8.UTFMax && i <= len(body); i++ {
		if tail := body[len(body)-i:]; utf8.RuneStart(tail[0]) {
			if !utf8.FullRune(tail) {
				return body[:len(body)-i]
			}
			break
		}
	}
	return body
}

// setDecoded adds the readable text of a body that is encoded, as with gzip or protobuf. It also says what could not be
// read.
func (e *Entry) setDecoded(m *broker.Message, show Detail) {
	body := content.Decode(m)
	if err := body.Unread(); err != nil {
		e.NotDecoded = err.Error()
	}
	if body.Form() != "" && utf8.Valid(body.Text) {
		e.DecodedFrom = body.Form()
		e.Decoded = string(body.Text)
		if show.Bytes > 0 && len(e.Decoded) > show.Bytes {
			e.Decoded = broker.CutText(e.Decoded, show.Bytes)
			e.DecodedCut = true
		}
	}
}

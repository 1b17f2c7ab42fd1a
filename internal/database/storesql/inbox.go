package storesql

// The inbox has a record for each message that a consumer has handled. In this file, a record's "place" is where its
// message came from: the queue and the message type. An optional migration adds those two columns, so each statement
// has a form with them (withPlace) and one without.

import "github.com/holdfast-mq/holdfast/store"

// HandledColumns returns the columns that [ScanHandled] reads.
func HandledColumns(withPlace bool) string {
	return `consumer, id, replay, at, duplicates, ` + PlaceColumns(withPlace)
}

// PlaceColumns returns the SQL that selects the queue and the type, or two empty strings in their stead.
func PlaceColumns(withPlace bool) string {
	if withPlace {
		return `coalesce(first_queue, ''), coalesce(first_type, '')`
	}
	return `'', ''`
}

// ScanHandled reads a record of the inbox.
func ScanHandled(row Row) (h store.Handled, err error) {
	err = row.Scan(&h.Consumer, &h.ID, &h.Replay, timeInto(&h.At), &h.Duplicates, &h.Queue, &h.Type)
	return h, err
}

// HasPlace reports whether h has a queue or a type to note.
func HasPlace(h store.Handled) bool { return h.Queue != "" || h.Type != "" }

// maxPlace is the width of the columns for the queue and the type on MySQL, in bytes.
const maxPlace = 1024

// PlaceValue returns a queue or a type as a parameter. A producer chooses the type, so a value that cannot be stored becomes
// null, and does not fail the message.
func PlaceValue(text string) any {
	if text == "" || len(text) > maxPlace || !store.IsText(text) {
		return nil
	}
	return text
}

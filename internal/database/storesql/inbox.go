package storesql

// The inbox has a record for each message that a consumer has handled. In this file, a record's "place" is where its
// message came from: the queue and the message type.

import "github.com/holdfast-mq/holdfast/store"

// HandledColumns are the columns that [ScanHandled] reads.
const HandledColumns = `consumer, id, replay, at, duplicates, ` + PlaceColumns

// PlaceColumns selects the queue and the type, which are empty if the record has none.
const PlaceColumns = `coalesce(first_queue, ''), coalesce(first_type, '')`

// ScanHandled reads a record of the inbox.
func ScanHandled(row Row) (h store.Handled, err error) {
	err = row.Scan(&h.Consumer, &h.ID, &h.Replay, timeInto(&h.At), &h.Duplicates, &h.Queue, &h.Type)
	return h, err
}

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

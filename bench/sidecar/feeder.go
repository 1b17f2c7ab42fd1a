package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"

	amqp "github.com/rabbitmq/amqp091-go"
)

const batchSize = 50

// feed gives a worker batches of ids and bodies, and acknowledges each batch at once. It counts the verdicts without parsing them.
func feed(command string) error {
	conn, deliveries, err := subscribe()
	if err != nil {
		return err
	}
	defer conn.Close()
	cmd := exec.Command("sh", "-c", "exec "+command)
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		return err
	}
	err = feedBatches(deliveries, json.NewEncoder(in), bufio.NewScanner(out))
	return errors.Join(err, in.Close(), cmd.Wait())
}

func feedBatches(deliveries <-chan amqp.Delivery, in *json.Encoder, out *bufio.Scanner) error {
	type message struct {
		ID   uint64 `json:"id"`
		Body []byte `json:"body"`
	}
	if !out.Scan() { // the worker is ready
		return io.ErrUnexpectedEOF
	}
	var batch []message
	for d := range deliveries {
		batch = append(batch, message{ID: d.DeliveryTag, Body: d.Body})
		if len(batch) < batchSize {
			continue
		}
		if err := in.Encode(batch); err != nil {
			return err
		}
		for range batch {
			if !out.Scan() {
				return io.ErrUnexpectedEOF
			}
		}
		if err := d.Ack(true); err != nil {
			return err
		}
		batch = batch[:0]
	}
	return amqp.ErrClosed
}

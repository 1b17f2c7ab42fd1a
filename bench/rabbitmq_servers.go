package main

import (
	"context"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/bench/host"
)

// rabbitServer is one broker to measure on.
type rabbitServer struct {
	label      string // for people
	url        string
	management string
	queueType  string // of the source
}

// findServers returns those of the named brokers that are set in the
// environment or, where that is silent, in the services file.
func findServers(names []string) []rabbitServer {
	var found []rabbitServer
	for _, name := range names {
		prefix := "HOLDFAST_" + strings.ToUpper(name)
		s := rabbitServer{label: name, queueType: amqp.QueueTypeQuorum, url: host.Setting(prefix + "_URL"), management: host.Setting(prefix + "_MANAGEMENT_URL")}
		if s.url == "" || s.management == "" {
			logf("%s does not run: left out", name)
			continue
		}
		found = append(found, s)
	}
	return found
}

// identify returns s with the product and version as its label.
func (s rabbitServer) identify(ctx context.Context) (rabbitServer, error) {
	conn, err := dial(ctx, s.url)
	if err != nil {
		return s, err
	}
	s.label = "RabbitMQ " + versionOf(conn)
	return s, conn.Close()
}

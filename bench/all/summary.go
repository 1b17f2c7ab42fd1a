package main

import (
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/bench/figure"
)

// questions open the page. Each is answered by the first row of its part that matches.
var questions = []struct{ text, part, row string }{
	{"Does it slow a real handler on RabbitMQ?", "headline", "^RabbitMQ: Holdfast / the handler"},
	{"And on Kafka?", "headline", "^Kafka: Holdfast / the handler"},
	{"What if I leave Kafka's concurrency at 1?", "headline", "^Kafka: .*on defaults"},
	{"What do batches gain?", "headline", "^RabbitMQ: batches.*best peer"},
	{"How fast is it in Python?", "packages", "holdfast-mq / FastStream"},
	{"And in Node?", "packages", "^Node, 2 ms: holdfast-mq"},
	{"What does serve need to watch 2,000 queues?", "watch", "^more memory"},
	{"How fast is a replay?", "plans", "^PostgreSQL.*shovel"},
	{"How fast is the outbox?", "outbox", "Watermill"},
	{"How many requests does SQS bill?", "sqs-cost", "^a handler of 2ms"},
}

// summarize leaves out a question whose part was not measured.
func summarize(sections []section) (rows []figure.Row) {
	for _, q := range questions {
		s := sections[slices.IndexFunc(sections, func(s section) bool { return s.Name == q.part })]
		pattern := regexp.MustCompile(q.row)
		i := slices.IndexFunc(s.Rows, func(r figure.Row) bool { return pattern.MatchString(r.Name) })
		if i < 0 {
			continue
		}
		row := s.Rows[i].In("")
		row.Name = "[" + q.text + "](#" + anchorOf(s.Title) + ") " + row.Name
		rows = append(rows, row)
	}
	return rows
}

func anchorOf(title string) string {
	return strings.NewReplacer(" ", "-", ",", "").Replace(strings.ToLower(title))
}

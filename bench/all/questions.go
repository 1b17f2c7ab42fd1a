package main

import (
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/bench/figure"
)

// question is something that people ask before they choose Holdfast. One row of one part answers it.
type question struct {
	text string
	part string
	row  string // a pattern; the first row of the part whose name matches is the answer
}

// questions open the page, in this order.
var questions = []question{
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

// takeAnswers removes the rows that answer a question from the rows of a part. It returns them by their question.
func (p part) takeAnswers(rows []figure.Row) (answers map[question]figure.Row, others []figure.Row) {
	answers = map[question]figure.Row{}
	others = slices.Clone(rows)
	for _, q := range questions {
		if q.part != p.Name {
			continue
		}
		i := slices.IndexFunc(others, func(r figure.Row) bool { return matches(q.row, r) })
		if i < 0 {
			continue
		}
		answers[q] = others[i]
		others = slices.Delete(others, i, i+1)
	}
	return answers, others
}

// answerQuestions returns the page's first table. Each question links to the section that says how its answer was measured.
// A question whose part was not measured is left out.
func answerQuestions(sections []section) (rows []figure.Row) {
	for _, q := range questions {
		s := sections[slices.IndexFunc(sections, func(s section) bool { return s.Name == q.part })]
		row, answered := s.Answers[q]
		if !answered {
			continue
		}
		row.Name = "[" + q.text + "](#" + s.Anchor() + ") " + row.Name
		rows = append(rows, row.In(""))
	}
	return rows
}

// Anchor is the name under which GitHub and the site link to the part's heading.
func (p part) Anchor() string {
	return strings.NewReplacer(" ", "-", ",", "").Replace(strings.ToLower(p.Title))
}

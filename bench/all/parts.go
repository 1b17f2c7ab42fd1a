package main

// part is a set of benchmarks that are measured together. It has one file of results, and a section on the page beside them.
type part struct {
	Name, Title string
	About       string   // what was measured
	needs       []string // keys of tools
	commands    []string // for the go tool; each reports its rows once

	// withoutPeer matches the names of the rows that compare Holdfast only with itself or with a fixed bound.
	withoutPeer string

	// AboutRowsWithoutPeer says what only those rows need.
	AboutRowsWithoutPeer string

	// These patterns for the names of rows shorten the pages. They never hide a missed target, or a ratio to a peer.
	series  []string // of each, a page has only the worst row
	details string   // only in the file of results
	omit    string   // words that About says once for all rows
}

const (
	everyRow     = "."
	failureStore = "test ./failures -tags servers,slow -run ^$ -benchtime 1x -timeout 0 -bench "
	consumer     = "run ./bench -parts "
)

var parts = []part{
	{
		Name: "headline", Title: "A transaction for each message",
		About: "This is the work of a typical service: the handler does one PostgreSQL transaction, and 1 % of the messages fail once. " +
			"A proxy adds 2 ms to each round trip, to the broker and to the database. " +
			"The best peer is the faster of Watermill and a plain loop. The handler without a broker is called directly, which shows the most that any consumer could reach.\n\n" +
			"- **At equal concurrency and prefetch**, each side has 16 handlers and a prefetch of 128.\n" +
			"- **With deduplication**, each side also stores the id of each message, to skip repeats, and the prefetch is 1,600. " +
			"Holdfast writes 50 messages in one transaction with its [inbox](../../docs/outbox/inbox.md), and so does the plain loop that batches. The other peers keep a transaction for each message, so those rows show the gain of batching. " +
			"Batches keep both cores busy, while single transactions mostly wait for round trips, so that gain depends on the processor.\n" +
			"- **On defaults**, each side has one handler, except that Watermill has one for each of Kafka's 16 partitions. The README's Go example sets 16, so its large ratios show only the effect of more handlers.",
		needs:    []string{"rabbitmq4", "postgres", "kafka4"},
		commands: []string{"run -C bench/network . -headline"},
	},
	{
		Name: "network", Title: "Over a network",
		About: "These rows show how much a distant broker slows a consumer. A proxy adds 2 or 20 ms to each round trip. " +
			"Consumers work on a backlog of 256-byte messages. Their handler is empty unless the row says otherwise, so only the libraries' own cost counts. " +
			"Kafka's topic has six partitions, and Watermill runs a handler for each. The relay is the process that publishes the rows of [the outbox](../../docs/outbox/outbox.md).",
		AboutRowsWithoutPeer: "Serial round trips are requests that each wait for the answer to the one before. The bulk commands are `replay`, `export` and the like, and a replay by serve, which is called a plan. They run at a round trip of 10 ms.",
		needs:                []string{"rabbitmq4", "postgres", "kafka4"},
		commands:             []string{"run -C bench/network ."},
		withoutPeer:          `/ (the target|messages)$`,
		series:               []string{"^JetStream.*serial", "^Kafka.*serial", "^RabbitMQ.*serial"},
		details:              `at a restart`,
	},
	{
		Name: "publishing", Title: "Publishing to a queue",
		About: "Holdfast's `PublishBatch` and the broker's own client each send batches of 100 messages of 256 bytes with one ordering key, at a round trip of 2 ms. " +
			"Each side waits for the broker to confirm a batch before it sends the next. " +
			"Holdfast needs more processor time than the clients do, so it falls further behind on a slower machine. " +
			"In two later runs on this machine, the clients themselves were slower by a fifth to two fifths, and the ratios for Kafka and JetStream were 0.74 to 0.78.",
		needs:    []string{"rabbitmq4", "kafka4"},
		commands: []string{"run -C bench/network . -publishing"},
	},
	{
		Name: "packages", Title: "The packages for Python and Node",
		About: "Both packages are called holdfast-mq. They start Holdfast as a second process, the sidecar, which talks to the broker for them. " +
			"An async handler waits for 10 ms, with 64 messages at once, on RabbitMQ at a round trip of 2 ms. " +
			"The peers limit their concurrency by a prefetch of 64. Holdfast keeps its default prefetch, which is then 128, so its handlers do not wait for a round trip between messages. That alone explains a ratio of up to 1.2. " +
			"Publishers wait for the broker's confirmation of each message. " +
			"These ratios change much with the speed of the machine. In four runs on two days, the ratio to FastStream's rate was between 1.3 and 2.6, and that of Node's publishing, 64 at a time, between 0.6 and 0.9.",
		needs:       []string{"rabbitmq4"},
		commands:    []string{"run -C bench/network . -packages"},
		withoutPeer: `with / |the target`,
	},
	{
		Name: "rabbitmq", Title: "Consuming from RabbitMQ",
		About: "Each consumer has an empty handler and a fixed prefetch, and reads a quorum queue of RabbitMQ 4 unless the row names another version. The loops use the same client as Holdfast. A consumer gets at most its prefetch of messages in each round trip. " +
			"To park or retry, Holdfast needs a confirmed copy with failure headers before each ack. " +
			"The loop that coalesces acks acknowledges 32 messages at once. The bare pipelined loop publishes its copies without waiting for each confirm.",
		needs:       []string{"rabbitmq4", "rabbitmq3"},
		commands:    []string{consumer + "rabbitmq"},
		withoutPeer: `no telemetry`,
		details:     `^RabbitMQ 3|allocations$`,
		omit:        `^RabbitMQ 4\S*: `,
	},
	{
		Name: "kafka", Title: "Consuming from Kafka",
		About:       "Each consumer reads a backlog of records of 256 bytes with 1,000 keys, with a prefetch of 100. The loops use franz-go, as Holdfast does.",
		needs:       []string{"kafka4"},
		commands:    []string{"run -C bench/kafka . -parts loops,allocations,slow", "run -C bench/kafka . -parts memory"},
		withoutPeer: `/ (the target|none fail)|waiting retries`,
		details:     `^live heap`,
	},
	{
		Name: "kafka-cost", Title: "Commits and latency on Kafka",
		About:                "A consumer reads six partitions with a prefetch of 100, and 2 ms are added to each round trip. The latency runs from the producer's call to the handler.",
		AboutRowsWithoutPeer: "The sidecar's memory and the requests of idle queues are measured without the delay.",
		needs:                []string{"kafka4"},
		commands:             []string{"run -C bench/kafka . -parts steady,keys,backlog,idle -rounds 3"},
		withoutPeer:          `/ (the target|no order)`,
	},
	{
		Name: "sidecar", Title: "The sidecar",
		About: "The sidecar is Holdfast as a process of its own, which passes each message to a service in any language: to a worker over its standard input, or over HTTP. " +
			"Here the service is one Python process that parses JSON of 250 bytes, from a quorum queue. HTTP goes to uvicorn with httptools and uvloop, unless the row says otherwise.",
		needs:    []string{"rabbitmq4"},
		commands: []string{"run ./bench/sidecar"},
	},
	{
		Name: "sqs", Title: "Replaying on SQS",
		About:       "A replay moves failed messages back to their queue. These are small, and SQS is an emulator with 80 ms added to each call. The peer receives, sends and deletes in batches of ten with the SDK.",
		commands:    []string{"test -C test/brokers/awssqs -tags servers,slow -run ^$ -benchtime 1x -timeout 0 -bench Replay"},
		withoutPeer: `^calls`,
	},
	{
		Name: "sqs-cost", Title: "Requests of a consumer on SQS",
		About: "AWS bills SQS by the request, so this benchmark counts them. One handler works off a backlog on an emulator, with 2 ms added to each call. " +
			"A consumer that always received and deleted ten messages at once would need 0.2 requests for each message.",
		AboutRowsWithoutPeer: "An idle consumer is counted for two minutes.",
		commands:             []string{"test -C test/brokers/awssqs -tags servers,slow -run ^$ -benchtime 1x -timeout 0 -bench ConsumerRequests"},
		withoutPeer:          everyRow,
	},
	{
		Name: "hold", Title: "A long hold queue",
		About: "Two replicas share a hold queue with messages of 256 bytes, on RabbitMQ 4. The broker counts the deliveries, and a plain client checks that each message returns once. " +
			"The delay of the latest is the longest time that a message stayed past its due time. The heap is that of both replicas and this client. The schedule reads each message four times. On a busy machine, sweeps take longer than their interval, which lowers the count and raises the delay.",
		needs:       []string{"rabbitmq4"},
		commands:    []string{"test ./test/brokers/rabbitmq -tags servers,slow -run ^$ -benchtime 1x -timeout 0 -bench Hold"},
		withoutPeer: everyRow,
	},
	{
		Name: "memory", Title: "Memory of a consumer",
		About:       "The resident memory of a process with one consumer, on RabbitMQ 4.",
		needs:       []string{"rabbitmq4"},
		commands:    []string{consumer + "memory -brokers rabbitmq4"},
		withoutPeer: everyRow,
		details:     `after a collection`,
		omit:        `^RabbitMQ 4\S*: |, as it is`,
	},
	{
		Name: "core", Title: "The core",
		About:       "The core alone, on a broker in memory that allocates nothing.",
		commands:    []string{consumer + "core"},
		withoutPeer: everyRow,
	},
	{
		Name: "readers", Title: "Reading the delivery count",
		About:       "The extra work that a driver does to read the delivery count of a message.",
		commands:    []string{consumer + "readers"},
		withoutPeer: everyRow,
		series:      []string{"allocations", "time"},
	},
	{
		Name: "relay", Title: "The relay",
		About: "With [the outbox](../../docs/outbox/outbox.md), a service writes a message to a table in its own transaction, and the relay publishes it. " +
			"Here the relay moves a backlog of rows of 256 bytes from PostgreSQL to a classic queue on RabbitMQ, with confirms.",
		needs:       []string{"rabbitmq4", "postgres"},
		commands:    []string{"run -C bench/outbox . -parts relay -only bare,large,bare-large -rounds 2"},
		withoutPeer: `rows / \d+ rows`,
	},
	{
		Name: "outbox", Title: "The outbox",
		About: "Holdfast's relay and Watermill's forwarder each move a backlog of rows of 256 bytes from PostgreSQL to a classic queue on RabbitMQ. " +
			"The ratio depends on the machine: on one with faster cores, it was about twice as high.",
		AboutRowsWithoutPeer: "\"None\" is the same relay without old, published rows in its table and without ordering keys. " +
			"The last rows time single messages beside a hindrance, such as a transaction that stays open for long (an old snapshot) or rows that no queue takes.",
		needs: []string{"rabbitmq4", "postgres"},
		commands: []string{"run -C bench/outbox . -parts relay,waiting -rows 100000 -published 5000000 -beside unrouted,held,snapshot,writer " +
			"-only watermill,published,keys-all,keys-1000,key-1,key-1-100,sqlite"},
		withoutPeer: `/ (none|on PostgreSQL|an empty table)`,
		series:      []string{"^latency", "^database CPU"},
	},
	{
		Name: "add", Title: "Adding to the outbox",
		About:       "These rows show what the outbox costs a service. A transaction on PostgreSQL writes one row of 256 bytes, with and without a message of that size.",
		needs:       []string{"rabbitmq4", "postgres"},
		commands:    []string{"run -C bench/outbox . -parts add"},
		withoutPeer: `round trips`,
		series:      []string{"round trips"},
	},
	{
		Name: "mysql", Title: "The outbox on MySQL",
		About:       "The relay moves a backlog of rows of 256 bytes from MySQL or MariaDB to a classic queue on RabbitMQ. Watermill uses its queue schema on the same server, with batches of 1,000 and confirms.",
		needs:       []string{"rabbitmq4", "postgres", "mysql", "mariadb"},
		commands:    []string{"run -C bench/outbox . -parts mysql -rows 10000", "run -C bench/outbox . -parts mysql -mysql mariadb -rows 10000"},
		withoutPeer: `rows / \d+ rows|round trips`,
		series:      []string{"round trips"},
	},
	{
		Name: "plans", Title: "A replay by a plan",
		About: "A plan is a replay that `holdfast serve` carries out: it sends failed messages from its database back to their queue. " +
			"These have 1 KB, and go to a quorum queue on RabbitMQ. The preview that a plan normally shows first is skipped. " +
			"The shovel is RabbitMQ's own plugin, and moves them from another queue. The bare pipelined loop publishes them from memory, without waiting for each confirm.",
		needs:    []string{"rabbitmq4", "postgres"},
		commands: []string{failureStore + "Plan"},
	},
	{
		Name: "edit", Title: "A plan that edits",
		About:       "A replay that sets one field in each JSON message of 1 KB, to a quorum queue on RabbitMQ.",
		needs:       []string{"rabbitmq4", "postgres"},
		commands:    []string{failureStore + "Edit -moved 50000"},
		withoutPeer: everyRow,
		series:      []string{"live heap", "edits JSON"},
	},
	{
		Name: "company", Title: "Two teams and a flood",
		About:       "One serve on PostgreSQL. While the database hangs, 30 queues of one team get 500 dead letters of 100 KB each. Then it answers again.",
		needs:       []string{"rabbitmq4", "postgres"},
		commands:    []string{"test -C test/commands/console -tags servers,slow -run ^$ -benchtime 1x -timeout 0 -bench Company"},
		withoutPeer: everyRow,
	},
	{
		Name: "states", Title: "Seeing and steering a queue",
		About: "These rows show how long serve takes to announce a stopped queue with an alarm, and how long a pause takes. Two serves run on PostgreSQL, on their defaults. " +
			"In the cases with an alarm, the service sends no status to serve, and \"another client\" is a consumer without Holdfast. The paused services have two sidecars that do send it.",
		needs:       []string{"rabbitmq4", "kafka4", "postgres"},
		commands:    []string{"test -C test/commands/console -tags servers,slow -run ^$ -benchtime 1x -timeout 0 -bench QueueStates"},
		withoutPeer: everyRow,
	},
	{
		Name: "watch", Title: "Watching 2,000 queues",
		About: "`holdfast serve` polls each queue, to raise an alarm when its messages wait too long. " +
			"Here it runs with `--webhook` on SQLite, and watches 2,000 consumers of JetStream until its metrics have the wait of each. " +
			"Its peak memory is compared with that of a serve with one queue.",
		AboutRowsWithoutPeer: "The NATS server counts the requests, including the doctor's. A queue \"has a wait\" once serve has polled it. " +
			"Another serve watches a dead-letter stream that gets a million messages of 1 KB, and is then asked to read them. The last three rows are from that serve.",
		commands:    []string{"test ./test/commands/serve -tags servers,slow -run ^$ -benchtime 1x -timeout 0 -bench Watch", "test ./test/commands/serve -tags servers,slow -run ^$ -benchtime 1x -timeout 0 -bench Flood"},
		withoutPeer: everyRow,
	},
	{
		Name: "search", Title: "Searching the failure store",
		About:       "The same queries on a store with 1,000,000 messages of 1 KB, and on one with 1,000 as the peer.",
		needs:       []string{"postgres"},
		commands:    []string{failureStore + "Large"},
		withoutPeer: everyRow,
		series:      []string{"^SQLite: (count|list|one|search|status)", "^PostgreSQL: (count|list|one|search|status)"},
		omit:        `, 1000000 stored / 1000 stored`,
		details:     `live heap`,
	},
	{
		Name: "csv", Title: "A list as CSV",
		About:       "The command `holdfast messages` with three chosen fields, on stored messages of 1 KB.",
		needs:       []string{"postgres"},
		commands:    []string{failureStore + "CSV"},
		withoutPeer: everyRow,
	},
	{
		Name: "pubsub", Title: "A replay on Pub/Sub",
		About:    "Each side moves dead letters back to their topic on the emulator pstest, with 80 ms added to each call. The clock stops at the last acknowledgement. Only Holdfast counts them first, and checks after each batch that the target subscription still exists.",
		commands: []string{"test ./test/brokers/gcppubsub -tags servers,slow -run ^$ -benchtime 1x -timeout 0 -bench Replay"},
	},
	{
		Name: "pubsub-batch", Title: "Large batches on Pub/Sub",
		About:    "This is the same replay as above, with the option `replay_batch=1000`.",
		commands: []string{"test ./test/brokers/gcppubsub -tags servers,slow -run ^$ -benchtime 1x -timeout 0 -bench Replay -batch 1000"},
	},
	{
		Name: "copy", Title: "The console without a store",
		About:       "Dead letters of 1 KB in 50 classic queues on RabbitMQ, timed from the start of the command.",
		needs:       []string{"rabbitmq4"},
		commands:    []string{"test -C test/commands/console -tags servers,slow -run ^$ -benchtime 1x -timeout 0 -bench FirstGroups"},
		withoutPeer: everyRow,
	},
}

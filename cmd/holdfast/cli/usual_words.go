package cli

// This file lists the words that people know from other tools or other releases, and try on Holdfast. The command
// answers them with an error that names the right command or flag. They are not aliases, so each thing has one name.

// commandHint suggests a command to a user who has typed another tool's word for it.
type commandHint struct {
	parent  string // the command after which the word is typed; empty for holdfast itself
	words   string // what people type, separated by spaces
	purpose string // begins the suggestion
	command string // what they should type after holdfast
}

var commandHints = []commandHint{
	{"", "pause stop suspend", "to pause a queue", "queue pause"},
	{"", "unpause continue", "to end a pause", "queue resume"},
	{"", "limit throttle", "to slow a queue down", "queue limit"},
	{"", "status stats info lag top", "for the state of all queues", "queue"},
	{"", "status stats info lag describe", "for the state of one queue", "queue show"},
	{"", "status dlq dlqs dead-letters deadletters failures failed errors list ls", "for the failed messages on a broker", "parked"},
	{"", "failures failed errors", "for those in the failure store", "groups"},
	{"", "search find grep", "to find stored messages", "messages"},
	{"", "get inspect", "to see one message", "show"},
	{"", "redrive requeue retry resend reprocess", "to send failed messages again", "replay"},
	{"", "purge delete remove rm drop", "to remove failed messages", "discard"},
	{"", "skip unblock", "to get a consumer past a message", "park"},
	{"", "test reproduce", "to test a fix", "try"},
	{"", "alert alerts alarm notify monitor watch", "to be notified", "serve --webhook URL"},
	{"", "alert alerts alarm dashboard", "for Prometheus and Grafana", "rules"},
	{"", "ui web gui dashboard", "to see failed messages in a browser", "console"},
	{"", "run worker sidecar subscribe", "to consume a queue", "consume"},
	{"", "send produce enqueue", "to send a message", "publish"},
	{"", "check diagnose", "to check a broker", "doctor"},
	{"", "terraform policy", "for resources and permissions", "provision"},
	{"queue", "stop suspend", "to pause a queue", "queue pause"},
	{"queue", "unpause continue start", "to end a pause", "queue resume"},
	{"queue", "throttle rate", "to slow a queue down", "queue limit"},
	{"queue", "status stats info list ls", "for the state of all queues", "queue"},
	{"queue", "status stats info describe get", "for the state of one queue", "queue show"},
	{"outbox", "stuck", "for rows that may or may not have been published", "outbox list --class unknown"},
	{"setaside", "redrive requeue retry resend", "to return messages to their queue", "setaside replay"},
}

// flagHint gives advice to a user who has typed a flag that the command does not have.
type flagHint struct {
	names string // what people type, without dashes and separated by spaces

	// where selects the commands to which the advice applies. It is the path of one command, or --FLAG for all commands
	// that have that flag.
	where string

	advice string
}

const (
	retryFlagNames      = "retries retry max-retries attempts max-attempts max-tries max-deliver max-receive-count"
	delayFlagNames      = "retry-delay retry-interval retry-backoff delay delays"
	deadLetterFlagNames = "dlq dlx dead-letter dead-letters dead-letter-queue"
	queueFlagNames      = "queue topic subscription"
)

var flagHints = []flagHint{
	{retryFlagNames + " " + delayFlagNames + " ladder", "--backoff", "list one delay for each retry: --backoff 1s,10s,30s gives three retries, so four attempts"},
	{retryFlagNames, "--keep-trying", "to replay a message up to N times, use --keep-trying --tries N"},
	{delayFlagNames + " backoff", "--keep-trying", "to replay at growing intervals, use --keep-trying --interval DURATION"},
	{deadLetterFlagNames + " source", "--no-store", "name a dead-letter queue with --from QUEUE"},
	{deadLetterFlagNames, "consume", "consume creates its own queue for failed messages, and holdfast parked shows them"},
	{deadLetterFlagNames, "serve", "list dead-letter queues under dead_letters in the file of --config; holdfast console --print-config writes one"},
	{deadLetterFlagNames + " " + queueFlagNames, "console", "name the queue without a flag, as in holdfast console orders"},
	{queueFlagNames, "--replay-id", "name the queue without a flag, right after the command"},
	{queueFlagNames, "--queue", "use --queue"},
	{"workers threads parallel parallelism", "--concurrency", "use --concurrency N"},
	{"workers threads concurrency", "--parallel", "use --parallel N"},
	{"url endpoint target webhook", "--http", "for your service's URL, use --http"},
	{"url uri host server brokers broker-url amqp-url bootstrap-server bootstrap-servers", "--namespace", "for the broker's URL, set HOLDFAST_BROKER or use --broker"},
	{"db database database-url dsn", "--store", "for the database's URL, set HOLDFAST_STORE or use --store"},
	{"cmd command handler", "--exec", "use --exec COMMAND"},
	{"health health-check healthcheck", "--health-url", "use --health-url URL"},
	{"port addr address health-addr", "--listen", "use --listen HOST:PORT"},
	{"alert notify slack", "--webhook", "use --webhook URL"},
	{"rate-limit throttle rps", "--rate", "use --rate N, in messages a second"},
	{"max count max-messages", "--limit", "use --limit N"},
	{"destination target", "--to-queue", "use --to-queue QUEUE"},
	{"reason comment", "--why", "use --why REASON"},
	{"preview dryrun", "--dry-run", "use --dry-run"},
	{"accept-charge", "--allow-side-effects", "use --allow-side-effects"},
	{"newer-than", "--since", "use --since AGE"},
	{"watch", "--wait", "use --wait"},
	{"sarif", "doctor", "use --junit FILE, or --output json"},
	{"leave leave-all", "relay", "the producer chooses the rows that are left for a person: use outbox.LeaveForHuman in Go, or leave in SQL"},
	{"scan warn-after fail-after", "relay", "leave it out: holdfast outbox list --class unknown shows the rows that may or may not have been published"},
	{"state", "outbox rearm", "rearm takes only failed rows: for those that may or may not have been published, use --class unknown"},
	{"watch", "outbox rearm", "leave it out: no relay is at work on a failed row"},
	{"verbose debug", "--log-level", "use --log-level debug"},
	{"json format", "--output", "use --output json"},
	{"all", "--version", "for all commands, run holdfast help --all"},
	{"check print down", "store migrate", "store migrate is for the failure store; holdfast migrate is for the outbox and the inbox, and has this flag"},
}

package storememo

// QueueNames is the kind of the memos with the spellings of queues, as package resolve has them. Each is named after its
// broker.
const QueueNames = "queue names"

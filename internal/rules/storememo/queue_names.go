package storememo

// QueueNames is the kind of the memos that list the different spellings of each queue's name, as package resolve has
// found them. The key is the broker's name.
const QueueNames = "queue names"

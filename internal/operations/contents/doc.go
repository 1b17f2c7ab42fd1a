// Package contents counts a queue's failed and retrying messages. Those lie in several other queues, and perhaps in the
// failure store (Holdfast's database). The commands, the monitoring server and the console all ask here, so that their
// numbers agree. It browses a queue only where [readcost] allows that, and prints nothing.
//
// Start with [Failed], which decides what counts as failed. [Counter] gets the numbers from a broker, and [Kept] from
// the failure store. [Holds] reads hold queues, in which messages wait for some minutes until their consumer tries them
// again.
package contents

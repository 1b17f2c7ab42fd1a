// Package contents knows what a queue contains: where its failed and retrying messages lie, and how many they are. It
// reads by the rule of [readcost], and prints nothing. The commands, serve and the console all ask it.
package contents

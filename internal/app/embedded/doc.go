// Package embedded runs a NATS server with JetStream inside the process, on its own folder. It gives
// `embedded:DIR` and the demo a real broker with nothing to install.
//
// # What a folder keeps
//
// Streams, consumers and messages survive a clean stop and a kill of the process, because a message is
// written to the file system before its publisher gets the acknowledgement. Consumers' acknowledgements
// are written every 100 ms, so the last messages are redelivered after a kill.
//
// A power loss or a crash of the machine is another matter. The server asks
// the disk to flush every two minutes, so that acknowledged messages of up to
// two minutes may be gone. [Options.SyncAlways] flushes before each
// acknowledgement, which a disk can do some hundred or thousand times a second.
//
// The server deletes a stream that it cannot open. So [Start] first checks the files, and keeps a second link to each
// until the server has read them. It refuses a folder that would lose a stream or a consumer, and warns of a damaged block.
//
// # Who may use it
//
// One server at a time: the folder is locked, and a second start is
// [ErrInUse] with the process that has it. There is no network listener
// unless one is asked for, and then on a loopback address only. It asks for a
// token that is new with each start and lies in the folder's lock file, so that
// whoever can read the folder can use the server, and nobody else. [Share]
// lets several processes use one folder in that way.
package embedded

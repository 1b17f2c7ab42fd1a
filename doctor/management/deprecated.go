package management

// QueueRates are messages per second over the broker's last samples.
//
// Deprecated: Compare the [QueueTotals] of two snapshots.
type QueueRates struct {
	Publish float64
	Deliver float64 // delivered or fetched, with or without acknowledgement
	Ack     float64
	Return  float64 // redelivered
}

func queueRates(stats object) QueueRates {
	return QueueRates{Publish: stats.rate("publish"), Deliver: stats.rate("deliver_get"), Ack: stats.rate("ack"), Return: stats.rate("redeliver")}
}

func (o object) rate(name string) float64 { return o.object(name + "_details").float("rate") }

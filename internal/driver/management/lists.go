package management

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/topology"
)

// listEndpoint describes one list of the API: its path, the columns to request, and how to decode an entry.
type listEndpoint struct {
	path    string
	columns string
	options string // further query parameters
	paged   bool

	// required is true for the lists that make up the topology. If another list cannot be read, a snapshot just notes
	// that.
	required bool

	// perVHost is true if the API can limit the list to one virtual host.
	perVHost bool

	// grant tells people which tag a user needs to see the list.
	grant string

	// add decodes one entry, and appends it to the snapshot.
	add func(*Snapshot, object)
}

const (
	monitoringGrant = "the tag monitoring"
	policiesGrant   = "the tag administrator, or monitoring and policymaker"
)

const queueColumns = "vhost,name,type,durable,exclusive,auto_delete,arguments,policy,operator_policy," +
	"effective_policy_definition,node,leader,members,online,state,messages,messages_ready,messages_unacknowledged,messages_dlx,messages_delayed,consumers," +
	"message_bytes,message_bytes_ready," +
	"consumer_capacity,consumer_utilisation,head_message_timestamp,idle_since,delivery_limit,message_stats"

// bypassCache are query parameters that get a list past RabbitMQ's cache, which keeps an answer for five times as long
// as it took to make. A busy broker would otherwise answer the second snapshot with the first, and its queues would
// seem to stand still. RabbitMQ does not cache an answer if samples are asked for. These parameters ask for samples of
// nodes, which the lists do not have, so they add nothing to the answer.
const bypassCache = "node_stats_age=5&node_stats_incr=5"

var listEndpoints = []listEndpoint{
	{path: "nodes", grant: monitoringGrant, add: addNode, columns: "name,running,mem_alarm,mem_used,mem_limit,disk_free_alarm,disk_free,disk_free_limit," +
		"fd_used,fd_total,sockets_used,sockets_total,partitions,enabled_plugins,uptime"},
	{path: "queues", required: true, paged: true, perVHost: true, options: bypassCache, add: addQueue, columns: queueColumns},
	{path: "exchanges", required: true, paged: true, perVHost: true, add: addExchange, columns: "vhost,name,type,durable,auto_delete,internal,arguments,policy,message_stats"},
	{path: "bindings", required: true, perVHost: true, add: addBinding, columns: "vhost,source,destination,destination_type,routing_key,arguments"},
	{path: "policies", perVHost: true, grant: policiesGrant, add: addPolicy},
	{path: "operator-policies", perVHost: true, grant: policiesGrant, add: addOperatorPolicy},
	{path: "permissions", grant: "the tag administrator", add: addPermission},
	{path: "topic-permissions", grant: "the tag administrator", add: addTopicPermission},
	{path: "connections", grant: monitoringGrant, paged: true, options: bypassCache, add: addConnection, columns: "name,client_properties,user_provided_name,vhost,user,state,node,channels,connected_at,timeout,recv_oct"},
	{path: "channels", grant: monitoringGrant, paged: true, options: bypassCache, add: addChannel, columns: "name,connection_details,vhost,user,number,prefetch_count,global_prefetch_count," +
		"messages_unacknowledged,messages_unconfirmed,consumer_count,confirm,state,idle_since,message_stats"},
	{path: "consumers", grant: monitoringGrant, perVHost: true, add: addConsumer},
}

func addNode(s *Snapshot, o object) {
	plugins := o.texts("enabled_plugins")
	s.Nodes = append(s.Nodes, Node{
		Name: o.text("name"), Running: o.boolean("running"),
		MemoryAlarm: o.boolean("mem_alarm"), MemoryUsed: o.number("mem_used"), MemoryLimit: o.number("mem_limit"),
		DiskAlarm: o.boolean("disk_free_alarm"), DiskFree: o.number("disk_free"), DiskLimit: o.number("disk_free_limit"),
		FilesUsed: o.number("fd_used"), FilesTotal: o.number("fd_total"),
		SocketsUsed: o.number("sockets_used"), SocketsTotal: o.number("sockets_total"),
		Partitions: o.texts("partitions"), Plugins: plugins, Uptime: time.Duration(o.number("uptime")) * time.Millisecond,
		DelayedPlugin: slices.Contains(plugins, "rabbitmq_delayed_message_exchange"),
	})
}

func addQueue(s *Snapshot, o object) {
	stats := o.object("message_stats")
	q := Queue{
		VHost: o.text("vhost"), Name: o.text("name"), Type: o.text("type"),
		Durable: o.boolean("durable"), Exclusive: o.boolean("exclusive"), Delete: o.boolean("auto_delete"),
		Arguments: o.arguments("arguments"), Effective: o.arguments("effective_policy_definition"),
		Policy: o.text("policy"), Operator: o.text("operator_policy"),
		Node: o.text("node"), Members: o.texts("members"), Online: o.texts("online"), State: o.text("state"),
		Ready: o.number("messages_ready"), Unacked: o.number("messages_unacknowledged"), Messages: o.number("messages"),
		Bytes: o.number("message_bytes"), ReadyBytes: o.number("message_bytes_ready"),
		DeadLetter: o.number("messages_dlx"), Delayed: o.number("messages_delayed"), Consumers: o.number("consumers"),
		Capacity: o.float("consumer_capacity"), IdleSince: o.time("idle_since"), DeliveryLimit: deliveryLimitOf(o),
		Totals: QueueTotals{
			Published: stats.number("publish"), Delivered: stats.number("deliver"), Automatic: stats.number("deliver_no_ack"),
			Fetched: stats.number("get") + stats.number("get_no_ack"), Grabbed: stats.number("get_no_ack"),
			Acked: stats.number("ack"), Redelivered: stats.number("redeliver"),
		},
	}
	if at := o.number("head_message_timestamp"); at > 0 {
		q.HeadAt = time.Unix(at, 0).UTC()
	}
	if leader := o.text("leader"); leader != "" {
		q.Node = leader
	}
	s.Queues = append(s.Queues, q)
}

// deliveryLimitOf returns [Queue].DeliveryLimit. The API gives a number, or the text "unlimited".
func deliveryLimitOf(o object) int64 {
	if o.text("delivery_limit") == "unlimited" {
		return -1
	}
	return o.number("delivery_limit")
}

func addExchange(s *Snapshot, o object) {
	stats := o.object("message_stats")
	s.Exchanges = append(s.Exchanges, Exchange{
		VHost: o.text("vhost"), Name: o.text("name"), Type: o.text("type"),
		Durable: o.boolean("durable"), Delete: o.boolean("auto_delete"), Internal: o.boolean("internal"),
		Arguments: o.arguments("arguments"), Policy: o.text("policy"),
		In: stats.number("publish_in"), Out: stats.number("publish_out"),
	})
}

func addBinding(s *Snapshot, o object) {
	s.Bindings = append(s.Bindings, Binding{
		VHost: o.text("vhost"), Source: o.text("source"), Destination: o.text("destination"),
		ToExchange: o.text("destination_type") == "exchange", Key: o.text("routing_key"), Arguments: o.arguments("arguments"),
	})
}

func addPolicy(s *Snapshot, o object) { s.Policies = append(s.Policies, decodePolicy(o)) }

func addOperatorPolicy(s *Snapshot, o object) {
	p := decodePolicy(o)
	p.Operator = true
	s.Policies = append(s.Policies, p)
}

func decodePolicy(o object) Policy {
	return Policy{
		VHost: o.text("vhost"), Name: o.text("name"), Pattern: o.text("pattern"), ApplyTo: o.text("apply-to"),
		Priority: o.number("priority"), Definition: o.arguments("definition"),
	}
}

func addPermission(s *Snapshot, o object) {
	s.Permissions = append(s.Permissions, Permission{
		User: o.text("user"), VHost: o.text("vhost"), Configure: o.text("configure"), Write: o.text("write"), Read: o.text("read"),
	})
}

func addTopicPermission(s *Snapshot, o object) {
	s.TopicPermissions = append(s.TopicPermissions, TopicPermission{
		User: o.text("user"), VHost: o.text("vhost"), Exchange: o.text("exchange"), Write: o.text("write"), Read: o.text("read"),
	})
}

func addConnection(s *Snapshot, o object) {
	client := o.text("user_provided_name")
	if client == "" {
		client = o.object("client_properties").text("connection_name")
	}
	c := Connection{
		Name: o.text("name"), ClientName: client, VHost: o.text("vhost"), User: o.text("user"),
		State: o.text("state"), Node: o.text("node"), Channels: o.number("channels"), Received: o.number("recv_oct"),
	}
	_, tellsHeartbeat := o["timeout"]
	c.HasNoHeartbeat = tellsHeartbeat && o.number("timeout") == 0
	if at := o.number("connected_at"); at > 0 {
		c.Since = time.UnixMilli(at).UTC()
	}
	s.Connections = append(s.Connections, c)
}

func addChannel(s *Snapshot, o object) {
	stats := o.object("message_stats")
	s.Channels = append(s.Channels, Channel{
		Name: o.text("name"), Connection: o.object("connection_details").text("name"), VHost: o.text("vhost"), User: o.text("user"),
		Number: o.number("number"), Prefetch: o.number("prefetch_count"), Global: o.number("global_prefetch_count"),
		Unacked: o.number("messages_unacknowledged"), Unconfirm: o.number("messages_unconfirmed"), Consumers: o.number("consumer_count"),
		Confirm: o.boolean("confirm"), State: o.text("state"),
		Delivered: stats.number("deliver") + stats.number("get"), Acked: stats.number("ack"), Published: stats.number("publish"), Dropped: stats.number("drop_unroutable"),
	})
}

func addConsumer(s *Snapshot, o object) {
	queue := o.object("queue")
	arguments := o.object("arguments")
	s.Consumers = append(s.Consumers, Consumer{
		VHost: queue.text("vhost"), Queue: queue.text("name"), Tag: o.text("consumer_tag"),
		Channel: o.object("channel_details").text("name"), Prefetch: o.number("prefetch_count"),
		Ack: o.boolean("ack_required"), Active: o.boolean("active"), Exclusive: o.boolean("exclusive"),
		Release: arguments.text(topology.ArgRelease), Hold: time.Duration(arguments.number(topology.ArgHold)) * time.Millisecond,
		KeepsOrder: arguments.boolean(topology.ArgOrdered),
	})
}

// filterVHost removes other virtual hosts from the lists that the API cannot filter.
func (s *Snapshot) filterVHost(vhost string) {
	isOtherVHost := func(v string) bool { return v != vhost }
	s.Permissions = slices.DeleteFunc(s.Permissions, func(p Permission) bool { return isOtherVHost(p.VHost) })
	s.TopicPermissions = slices.DeleteFunc(s.TopicPermissions, func(p TopicPermission) bool { return isOtherVHost(p.VHost) })
	s.Connections = slices.DeleteFunc(s.Connections, func(c Connection) bool { return isOtherVHost(c.VHost) })
	s.Channels = slices.DeleteFunc(s.Channels, func(c Channel) bool { return isOtherVHost(c.VHost) })
}

// listName names a list in the lines of [Snapshot].Denied. [Snapshot.lacksList] finds those lines by it.
func listName(path string) string { return "the list of " + strings.ReplaceAll(path, "-", " ") }

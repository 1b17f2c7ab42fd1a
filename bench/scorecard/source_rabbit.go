package main

import "context"

// A rabbitSource has the same virtual host, queues and policy as under the other faults.
type rabbitSource struct{ *libraryRun }

func startRabbitSources(ctx context.Context) (newSource func(l library, name string) source, version string, err error) {
	n := &node{set: sharedSet}
	err = n.start(ctx)
	return func(l library, name string) source {
		return rabbitSource{&libraryRun{library: l, vhost: name, node: n}}
	}, n.Version, err
}

func (s rabbitSource) create(ctx context.Context) (sourceAddress, error) {
	return sourceAddress{queue: "orders", env: s.environment(s.node.address)}, s.provision(ctx)
}

func (s rabbitSource) send(ctx context.Context, orders []order) error {
	return s.publish(ctx, orders, nil)
}

func (s rabbitSource) leftovers(ctx context.Context) (observations, error) {
	err := s.collect(ctx)
	return s.observations, err
}

func (s rabbitSource) remove(ctx context.Context) error {
	if s.producer != nil {
		s.producer.Close()
	}
	return s.node.api(ctx, "DELETE", "vhosts/"+s.vhost, nil, nil)
}

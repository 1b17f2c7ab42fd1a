package rabbitmq

import "context"

// Login implements [broker.Door]. It checks that the broker lets these credentials into the virtual host. An existing
// connection proves nothing if the credentials have changed since, so call it on a newly opened Broker.
func (b *Broker) Login(ctx context.Context) error {
	if err := b.acquire(); err != nil {
		return err
	}
	defer b.connUsers.Done()
	_, err := b.consume.get(ctx)
	return err
}

// ClusterName returns the name that the connected node gives its cluster, or "" if it gives none.
func (b *Broker) ClusterName(ctx context.Context) (string, error) {
	if err := b.acquire(); err != nil {
		return "", err
	}
	defer b.connUsers.Done()
	c, err := b.consume.get(ctx)
	if err != nil {
		return "", err
	}
	name, _ := c.Properties["cluster_name"].(string)
	return name, nil
}

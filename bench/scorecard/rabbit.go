package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"time"
)

// sharedSet is the HOLDFAST_SET of the brokers that several trials use at once.
const sharedSet = "scorecard"

// A node is a RabbitMQ server of scripts/services.
type node struct {
	set, peer        string // HOLDFAST_SET and HOLDFAST_PEER
	address, httpURL string
	Name             string `json:"node"`
	Version          string `json:"rabbitmq_version"`
}

// runCommand runs a command and returns its output. The error includes what it said on stderr.
func runCommand(ctx context.Context, env []string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

func (n *node) control(ctx context.Context, verb string, args ...string) error {
	_, err := runCommand(ctx, []string{"HOLDFAST_SET=" + n.set, "HOLDFAST_PEER=" + n.peer}, append([]string{"scripts/services", verb, "rabbitmq4"}, args...)...)
	return err
}

// start starts the node unless it runs, and finds out where it listens.
func (n *node) start(ctx context.Context) error {
	if err := n.control(ctx, "start"); err != nil {
		return err
	}
	env, err := os.ReadFile(".services-" + n.set + ".env")
	if err != nil {
		return err
	}
	n.address = find(env, `HOLDFAST_RABBITMQ4_URL=.*@(.*)/`)
	n.httpURL = find(env, `HOLDFAST_RABBITMQ4_MANAGEMENT_URL=(.*)`)
	return n.api(ctx, "GET", "overview", nil, n)
}

// startNodes starts the broker that the fault needs. Most faults share one.
func startNodes(ctx context.Context, f fault) ([]*node, error) {
	if f.cluster {
		return startCluster(ctx)
	}
	n := &node{set: sharedSet}
	if f.ownBroker {
		n.set = "scorecard-1"
	}
	return []*node{n}, n.start(ctx)
}

// startCluster starts three new nodes and joins them.
func startCluster(ctx context.Context) ([]*node, error) {
	first := &node{set: "scorecard-1"}
	nodes := []*node{first, {set: "scorecard-2", peer: first.set}, {set: "scorecard-3", peer: first.set}}
	for _, n := range nodes {
		if err := n.start(ctx); err != nil {
			return nodes, err
		}
		if n != first {
			if err := n.control(ctx, "ctl", "join_cluster", first.Name); err != nil {
				return nodes, err
			}
		}
	}
	return nodes, nil
}

type object = map[string]any

// api calls the management API. To delete what does not exist is no error.
func (n *node) api(ctx context.Context, method, path string, body object, answer any) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	if body == nil {
		text = nil
	}
	request, err := http.NewRequestWithContext(ctx, method, n.httpURL+"/api/"+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	request.Close = true // a kept connection would be dead after a restart
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err = io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case method == "DELETE" && response.StatusCode == http.StatusNotFound:
		return nil
	case response.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	case answer == nil:
		return nil
	}
	return json.Unmarshal(text, answer)
}

func amqpURL(user, address, vhost string) string {
	return (&url.URL{Scheme: "amqp", User: url.UserPassword(user, user), Host: address, Path: "/" + vhost}).String()
}

package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/operations/alerts"
)

// maxResponseBytes bounds one answer of a Prometheus: thousands of rules are a few MiB.
var maxResponseBytes int64 = 64 << 20

// noRedirectClient follows no redirect, which could take the password from https to http.
var noRedirectClient = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

// LookAtPrometheus gathers the facts about a Prometheus, version 2 or 3, from its HTTP API. rawURL is
// http(s)://user:password@host:9090, and the password is never printed. An error is of class [broker.ErrConfig],
// [broker.ErrCredentials] or [broker.ErrUnreachable].
func LookAtPrometheus(ctx context.Context, rawURL string) (*PrometheusFacts, error) {
	u, err := address.Parse(rawURL)
	if err != nil {
		return nil, fmt.Errorf("%w: the URL of a Prometheus: %w", broker.ErrConfig, err)
	}
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	if u.Host == "" || !isHTTP {
		return nil, fmt.Errorf("%w: the URL of a Prometheus is http(s)://host:9090", broker.ErrConfig)
	}
	p := prometheusClient{user: u.User, facts: &PrometheusFacts{Labels: map[string][]string{}}}
	u.User = nil
	u.RawQuery = ""
	u.Fragment = ""
	u.Path = strings.TrimSuffix(u.Path, "/")
	p.base = u.String()
	p.facts.URL = address.Show(u)
	for _, step := range []func(context.Context) error{p.loadRules, p.loadTargets, p.markHoldfastTargets, p.countAlertmanagers, p.loadLabels} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	return p.facts, nil
}

// prometheusClient fills in facts from the HTTP API.
type prometheusClient struct {
	base  string // the URL without credentials
	user  *url.Userinfo
	facts *PrometheusFacts
}

// get calls the API, and decodes the "data" member of its answer into data.
func (p prometheusClient) get(ctx context.Context, path string, data any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.base+"/api/v1/"+path, nil)
	if err != nil {
		return fmt.Errorf("%w: Prometheus: the address is not valid", broker.ErrConfig)
	}
	if p.user != nil {
		password, _ := p.user.Password()
		req.SetBasicAuth(p.user.Username(), password)
	}
	resp, err := noRedirectClient.Do(req)
	if err != nil {
		var urlErr *url.Error // its text would quote the whole URL
		if errors.As(err, &urlErr) {
			err = urlErr.Err
		}
		return fmt.Errorf("%w: Prometheus does not answer: %w", broker.ErrUnreachable, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden {
		return fmt.Errorf("%w: Prometheus answers %s", broker.ErrCredentials, resp.Status)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%w: Prometheus answers %s", broker.ErrUnreachable, resp.Status)
	}
	answer := struct {
		Data any `json:"data"`
	}{data}
	body := http.MaxBytesReader(nil, resp.Body, maxResponseBytes)
	if err := json.NewDecoder(body).Decode(&answer); err != nil { // err is not shown, because it would name our Go types
		return fmt.Errorf("%w: the server at this address is not Prometheus", broker.ErrUnreachable)
	}
	return nil
}

func (p prometheusClient) loadRules(ctx context.Context) error {
	var data struct {
		Groups []struct {
			Name     string  `json:"name"`
			Interval float64 `json:"interval"`
			Rules    []struct {
				Name      string    `json:"name"`
				Query     string    `json:"query"`
				Health    string    `json:"health"`
				LastError string    `json:"lastError"`
				Evaluated time.Time `json:"lastEvaluation"`
				State     string    `json:"state"`
			} `json:"rules"`
		} `json:"groups"`
	}
	if err := p.get(ctx, "rules?type=alert", &data); err != nil {
		return err
	}
	for _, g := range data.Groups {
		for _, r := range g.Rules {
			p.facts.Rules = append(p.facts.Rules, Rule{
				Group: g.Name, Name: r.Name, Query: r.Query, Health: r.Health, LastError: r.LastError,
				Evaluated: r.Evaluated, Interval: time.Duration(g.Interval * float64(time.Second)), State: r.State,
			})
		}
	}
	return nil
}

func (p prometheusClient) loadTargets(ctx context.Context) error {
	var data struct {
		Active []struct {
			Labels    map[string]string `json:"labels"`
			ScrapeURL string            `json:"scrapeUrl"`
			Health    string            `json:"health"`
			LastError string            `json:"lastError"`
		} `json:"activeTargets"`
	}
	if err := p.get(ctx, "targets?state=active", &data); err != nil {
		return err
	}
	for _, t := range data.Active {
		p.facts.Targets = append(p.facts.Targets, Target{
			Job: t.Labels["job"], Address: t.Labels["instance"],
			Up:        t.Health != "down", // "unknown", before the first scrape, counts as up
			LastError: t.LastError,
		})
	}
	return nil
}

// markHoldfastTargets sets [Target].Ours for the targets that have exposed the metrics of a Holdfast consumer, an
// outbox relay or holdfast serve within the last day.
func (p prometheusClient) markHoldfastTargets(ctx context.Context) error {
	var data struct {
		Result []series `json:"result"`
	}
	const query = "group by (job, instance) (last_over_time(holdfast_attached[1d]) or last_over_time(holdfast_relay_up[1d]) or last_over_time(holdfast_broker_up[1d]))"
	if err := p.get(ctx, "query?query="+url.QueryEscape(query), &data); err != nil {
		return err
	}
	for i, t := range p.facts.Targets {
		p.facts.Targets[i].Ours = slices.ContainsFunc(data.Result, func(s series) bool {
			return s.Metric["job"] == t.Job && s.Metric["instance"] == t.Address
		})
	}
	return nil
}

func (p prometheusClient) countAlertmanagers(ctx context.Context) error {
	var data struct {
		Active []struct{} `json:"activeAlertmanagers"`
	}
	err := p.get(ctx, "alertmanagers", &data)
	p.facts.Alertmanagers = len(data.Active)
	return err
}

// series is one time series in the result of a query.
type series struct {
	Metric map[string]string `json:"metric"`
}

// loadLabels fills in [PrometheusFacts].Labels, with one query for each metric. Prometheus's API for label names would
// not do: it includes old series, and labels that only some series have.
func (p prometheusClient) loadLabels(ctx context.Context) error {
	for metric, neededLabels := range alerts.Labels() {
		var data struct {
			Result []series `json:"result"`
		}
		query := fmt.Sprintf("group by (%s) (last_over_time(%s[1h]))", strings.Join(neededLabels, ", "), metric)
		if err := p.get(ctx, "query?query="+url.QueryEscape(query), &data); err != nil {
			return err
		}
		if len(data.Result) == 0 {
			continue
		}
		someSeriesLacks := func(label string) bool {
			return slices.ContainsFunc(data.Result, func(s series) bool { return s.Metric[label] == "" })
		}
		p.facts.Labels[metric] = slices.DeleteFunc(neededLabels, someSeriesLacks)
	}
	return nil
}

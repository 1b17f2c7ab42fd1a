package console

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

// permissionsPage tells users who they are and what they may do. An admin of all queues also gets the open sessions.
type permissionsPage struct {
	You      *principal        `json:"you"`
	Actions  []routePermission `json:"actions"`
	Sessions []sessionInfo     `json:"sessions,omitempty"`

	Temporary bool `json:"temporary,omitempty"` // this is holdfast console, which is not worth a saved login
}

// routePermission says for which queues the user may use a route.
type routePermission struct {
	Summary string   `json:"summary"`
	Needs   Role     `json:"needs"`
	Queues  []string `json:"queues"` // Queues and Teams are both empty if the user may not use it
	Teams   []string `json:"teams,omitempty"`
}

// QueuesAndTeams lists the queues and the teams. It is * for all.
func (p routePermission) QueuesAndTeams() string {
	if slices.Contains(p.Queues, "*") {
		return "*"
	}
	all := slices.Clone(p.Queues)
	for _, team := range p.Teams {
		all = append(all, "team "+team)
	}
	return strings.Join(all, ", ")
}

type sessionInfo struct {
	ID    string    `json:"id"` // the digest of its cookie's value
	Name  string    `json:"name"`
	Since time.Time `json:"since"`
}

func showPermissions(rc *requestContext) (page permissionsPage, err error) {
	page.You = rc.user
	page.Temporary = rc.isTemporary()
	for _, r := range routes() {
		isDownloadOrStream := r.result == rawResponseType
		if r.role >= Reader && r.servesAPI && !isDownloadOrStream {
			action := routePermission{Summary: r.summary, Needs: r.role, Queues: []string{}}
			if rc.checkRole(r) == nil {
				action.Queues = append(action.Queues, rc.user.queues(r.role)...)
				action.Teams = rc.user.teams(r.role)
			}
			page.Actions = append(page.Actions, action)
		}
	}
	if !rc.storeFor(Admin).Whole() || !rc.Access.Guarded() {
		return page, nil
	}
	memos, err := rc.Store.Memos.List(rc.ctx, sessionKind)
	for _, memo := range memos {
		var s session
		_ = json.Unmarshal([]byte(memo.Value), &s) // a damaged one can still be ended
		// The record has only the session's end, from which its beginning follows.
		page.Sessions = append(page.Sessions, sessionInfo{memo.Key, s.Name, memo.Until.Add(-sessionTTL)})
	}
	return page, err
}

func endSession(rc *requestContext) (actionResult, error) {
	memo, err := rc.Store.Memos.Get(rc.ctx, sessionKind, rc.params.text("session"))
	if err != nil {
		return actionResult{}, err
	}
	var s session
	_ = json.Unmarshal([]byte(memo.Value), &s) // a damaged one can still be ended
	if err := rc.Store.Record(rc.ctx, failures.Event{Action: "session ended", Detail: "of " + s.Name}, rc.whoAndWhy()); err != nil {
		return actionResult{}, err
	}
	err = rc.Store.Memos.Remove(rc.ctx, sessionKind, memo.Key)
	return actionResult{Location: "permissions"}, err
}

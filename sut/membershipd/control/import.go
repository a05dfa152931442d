package control

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// Limits of an import of any size.
const (
	// importCall is for one request with up to MaxImport users. A node answers within two seconds
	// with what it has done so far.
	importCall = 5 * time.Second
	// importPatience is how long an import continues without progress. Elections take less.
	importPatience = 30 * time.Second
	importRetry    = 200 * time.Millisecond // between two attempts, plus up to the same time at random
)

// ImportOptions controls [Client.ImportAll]. The zero value stops at the first refused user.
type ImportOptions struct {
	// Progress is called after every request with the number of users that are decided.
	Progress func(decided int)
	// Refused is called for each refused user, with its index, and the import continues. If Refused
	// is nil, ImportAll returns the first refusal.
	Refused func(i int, why *Error)
}

// Import is the result of [Client.ImportAll].
type Import struct {
	Decided int `json:"decided"` // users, from the first on, that exist or were refused
	Added   int `json:"added"`   // users that were reported as new
	Refused int `json:"refused"`
	Change
}

// ImportAll adds any number of users, in order, like as many calls of [Client.AddUser]. A majority
// has all users of a request on disk before the next request begins.
//
// ImportAll repeats what is safe to repeat, so an election or a lost answer does not end it. It
// gives up after half a minute without progress. An interrupted import can start again with the
// same users: existing ones are skipped quickly. The error is an *Error. If the user with the index
// Decided was refused, the error is about that user, otherwise about the cluster.
func (c *Client) ImportAll(ctx context.Context, users []UserAddRequest, o ImportOptions) (Import, error) {
	var all Import
	moved := time.Now()
	for all.Decided < len(users) {
		resp, err := c.importPart(ctx, c.fitting(users[all.Decided:]))
		all.take(resp)
		if resp.Done > 0 {
			moved = time.Now()
		}
		if refusal(err) && o.Refused != nil {
			o.Refused(all.Decided, err)
			all.Decided, all.Refused, err, moved = all.Decided+1, all.Refused+1, nil, time.Now()
		}
		if o.Progress != nil {
			o.Progress(all.Decided)
		}
		if err == nil {
			continue
		}
		if refusal(err) || time.Since(moved) > importPatience || !await.Sleep(ctx, importRetry+rand.N(importRetry)) {
			return all, err
		}
	}
	return all, nil
}

// fitting returns the first users, no more than a request and the cluster's max_payload hold.
func (c *Client) fitting(users []UserAddRequest) []UserAddRequest {
	for users = users[:min(MaxImport, len(users))]; len(users) > 1; users = users[:len(users)/2] {
		if body, _ := json.Marshal(UserImportRequest{Users: users}); int64(len(body)) <= c.nc.MaxPayload() {
			break
		}
	}
	return users
}

// importPart makes one request. It also returns the error that ended a request half-way.
func (c *Client) importPart(ctx context.Context, users []UserAddRequest) (UserImportResponse, *Error) {
	ctx, cancel := context.WithTimeout(ctx, importCall)
	defer cancel()
	resp, err := c.ImportUsers(ctx, users)
	var e *Error
	if errors.As(err, &e) {
		return UserImportResponse{}, e
	}
	return resp, resp.Error
}

func (all *Import) take(resp UserImportResponse) {
	all.Decided += resp.Done
	all.Added += resp.Added
	if resp.Revision >= all.Revision && resp.Done > 0 {
		changed := all.Changed || resp.Changed
		all.Change = resp.Change
		all.Changed = changed
	}
}

// refusal reports whether an error is about the request, and not about the state of the cluster.
func refusal(e *Error) bool { return e != nil && e.Code != Unavailable && e.Code != Unknown }

// Package sysreq sends JSON requests to other nodes through the system account. The monitoring requests (Raftz, Routez
// and Jsz) are answered by nats-server itself, so they work with nodes of every release.
package sysreq

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

// Raftz returns a server's Raft groups of one account, by name.
func Raftz(ctx context.Context, sys *nats.Conn, serverID, account string) (map[string]server.RaftzGroup, error) {
	all, err := monitor[server.RaftzStatus](ctx, sys, serverID, "RAFTZ", server.RaftzOptions{AccountFilter: account})
	return all[account], err
}

// Routez returns a server's routes.
func Routez(ctx context.Context, sys *nats.Conn, serverID string) (server.Routez, error) {
	return monitor[server.Routez](ctx, sys, serverID, "ROUTEZ", server.RoutezOptions{})
}

// Jsz returns a server's JetStream totals.
func Jsz(ctx context.Context, sys *nats.Conn, serverID string) (server.JSInfo, error) {
	return monitor[server.JSInfo](ctx, sys, serverID, "JSZ", server.JSzOptions{})
}

func monitor[Page, Options any](ctx context.Context, sys *nats.Conn, serverID, page string, o Options) (Page, error) {
	type response struct {
		Data  Page             `json:"data"`
		Error *server.ApiError `json:"error"`
	}
	resp, err := JSON[response](ctx, sys, "$SYS.REQ.SERVER."+serverID+"."+page, o)
	if resp.Error != nil {
		err = resp.Error
	}
	if err != nil {
		err = fmt.Errorf("ask for %s: %w", page, err)
	}
	return resp.Data, err
}

// JSON sends req as JSON and decodes the response. It does not retry.
func JSON[Response, Request any](ctx context.Context, sys *nats.Conn, subject string, req Request) (Response, error) {
	var resp Response
	body, err := json.Marshal(req)
	if err != nil {
		return resp, err
	}
	m, err := sys.RequestWithContext(ctx, subject, body)
	if err != nil {
		return resp, err
	}
	err = json.Unmarshal(m.Data, &resp)
	return resp, err
}

// Handler returns a message handler that serves requests sent with [JSON]. It ignores malformed requests and failures
// to respond, so the requester must cope with a timeout.
func Handler[Request, Response any](answer func(Request) Response) nats.MsgHandler {
	return func(m *nats.Msg) {
		var req Request
		if err := json.Unmarshal(m.Data, &req); err != nil {
			return
		}
		if body, err := json.Marshal(answer(req)); err == nil {
			_ = m.Respond(body)
		}
	}
}

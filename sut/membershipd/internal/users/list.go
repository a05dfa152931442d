package users

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file answers a user's requests for the list of streams in place of nats-server. The firewall, which sits
// between each client and the server, diverts those requests here. The node fetches the full list over its own
// connection (catalog.client), removes the streams that the user may not see, and publishes the result to the user's
// reply subject in the format of the JetStream API.

const (
	streamInfo  = "$JS.API.STREAM.INFO."
	listReaders = 32 // concurrent STREAM.INFO requests
)

// streamLister answers a user's STREAM.LIST and STREAM.NAMES requests with only the streams whose info the user may
// request. nats-server would list every stream in the account.
type streamLister struct {
	catalog    *catalog
	mayPublish func(subject string) bool
}

// filterStreamLists makes a streamLister answer a user's requests for lists, unless the user may see all streams. Every
// role with a stream may ask for names, because clients look up a stream by its subject in that way.
func filterStreamLists(rules *firewall.Rules, p access.Permissions, c *catalog) {
	seesAll := p.MayPublish(server.JSApiStreamList)
	if !seesAll && (p.ListStreams || p.MayPublish(server.JSApiStreams)) {
		rules.List, rules.ListsOnlyNames = streamLister{c, p.MayPublish}.answer, !p.ListStreams
	}
}

// listPage is the JetStream API response to STREAM.NAMES (for strings) or STREAM.LIST (for stream infos).
type listPage[T string | *server.StreamInfo] struct {
	server.ApiResponse
	server.ApiPaged
	Streams []T      `json:"streams"`
	Missing []string `json:"missing,omitempty"`
}

// answer implements firewall.Rules.List.
func (o streamLister) answer(subject, reply string, request []byte) {
	js, err := o.catalog.client()
	if err != nil {
		return // no reply, like JetStream while it starts
	}
	head := server.ApiResponse{Type: server.JSApiStreamListResponseType}
	if subject == server.JSApiStreams {
		head.Type = server.JSApiStreamNamesResponseType
	}
	var req server.JSApiStreamNamesRequest
	// An empty request is valid, although it is not JSON.
	if err := json.Unmarshal(request, &req); err != nil && len(bytes.TrimSpace(request)) > 0 {
		head.Error = server.NewJSInvalidJSONError(err)
	} else if err := o.list(js, reply, head, req); err != nil {
		// Use the codes of "JetStream system temporarily unavailable", with the real cause as the description.
		head.Error = &server.ApiError{Code: server.NewJSClusterNotAvailError().Code,
			ErrCode: uint16(server.JSClusterNotAvailErr), Description: fmt.Sprint("cannot list the streams: ", err)}
	}
	if head.Error != nil {
		_ = listPage[string]{ApiResponse: head}.send(js, reply, 0) // if this fails, the client's request times out
	}
}

func (o streamLister) list(js streams.Client, reply string, head server.ApiResponse,
	req server.JSApiStreamNamesRequest) error {
	ctx, cancel := context.WithTimeout(context.Background(), catalogWait)
	defer cancel()
	names, err := o.names(ctx, js, req.Subject)
	if err != nil {
		return err
	}
	if head.Type == server.JSApiStreamNamesResponseType {
		return listPage[string]{ApiResponse: head, Streams: names}.send(js, reply, req.Offset)
	}
	page := describe(ctx, js, names)
	page.ApiResponse = head
	return page.send(js, reply, req.Offset)
}

// names lists the streams whose info the user may request. A non-empty subject limits the list to matching streams.
func (o streamLister) names(ctx context.Context, js streams.Client, subject string) (all []string, _ error) {
	for req := (server.JSApiStreamNamesRequest{Subject: subject}); ; req.Offset = len(all) {
		var page listPage[string]
		if err := js.Call(ctx, server.JSApiStreams, req, &page); err != nil {
			return nil, err
		}
		if all = append(all, page.Streams...); len(page.Streams) == 0 || len(all) >= page.Total {
			return slices.DeleteFunc(all, func(name string) bool { return !o.mayPublish(streamInfo + name) }), nil
		}
	}
}

// describe fetches the info of the named streams. It sends one request per stream instead of STREAM.LIST, so that
// another user's leaderless stream cannot delay the reply.
func describe(ctx context.Context, js streams.Client, names []string) (page listPage[*server.StreamInfo]) {
	infos, errs := make([]server.StreamInfo, len(names)), make([]error, len(names))
	var g errgroup.Group
	g.SetLimit(listReaders)
	for i, name := range names {
		g.Go(func() error {
			errs[i] = js.Call(ctx, streamInfo+name, struct{}{}, &infos[i])
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs
	for i, err := range errs {
		if err == nil {
			page.Streams = append(page.Streams, &infos[i])
		} else if !streams.NotFound(err) { // a stream that was deleted meanwhile is just left out
			page.Missing = append(page.Missing, names[i])
		}
	}
	return page
}

// send replies with the streams from offset on. It halves the page size until the reply fits into one message.
func (p listPage[T]) send(js streams.Client, reply string, offset int) error {
	p.Total = len(p.Streams)
	p.Offset = min(max(offset, 0), p.Total)        // the client can send any number
	rest := append([]T{}, p.Streams[p.Offset:]...) // never nil, so that JSON has [] instead of null
	for p.Limit = server.JSApiNamesLimit; ; p.Limit /= 2 {
		p.Streams = rest[:min(len(rest), p.Limit)]
		body, err := json.Marshal(p)
		if err != nil {
			return err
		}
		if int64(len(body)) <= js.NC.MaxPayload() || p.Limit == 1 {
			return js.NC.Publish(reply, body)
		}
	}
}

package api

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/store"
)

const (
	// subjectLeave is where a node hears, in account CONTROL, that it must leave the cluster. The
	// node's name follows.
	subjectLeave = "unibus.internal.leave."
	// minMembers is the smallest cluster that can lose a node.
	minMembers = 3
	// settingRemoved begins the names of settings that record when a node was removed. They are
	// written for the audit trail.
	settingRemoved = control.ReservedPrefix + "removed."
)

// LeaveSubject returns the subject at which a node is asked to leave.
func LeaveSubject(node string) string { return subjectLeave + node }

// removeNode does the next step of a removal. The caller repeats the request until it is done:
//
//	the node runs    -> the others copy its streams -> it stops for good -> it is no member any more
//	the node is down, and the caller knows --------------------------------> it is no member any more
func (a *Server) removeNode(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.NodeRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	up, err := removable(a.health(), req.Name)
	if err != nil {
		return nil, err
	}
	if up {
		return a.askToLeave(ctx, req.Name)
	}
	if !req.Down {
		return control.NodeRemoveResponse{Waits: req.Name + " does not answer"}, nil
	}
	if _, err := a.write(ctx, who, "nodes.remove", settingRemoved+req.Name, time.Now().UTC().Format(time.RFC3339),
		nil); err != nil {
		return nil, err
	}
	err = a.sys.Call(ctx, server.JSApiRemoveServer, server.JSApiMetaServerRemoveRequest{Peer: store.PeerID(req.Name)},
		&struct{}{})
	switch {
	case streams.HasCode(err, int(server.JSClusterServerNotMemberErr)): // removed by another request
	case err != nil:
		return nil, control.Errorf(control.Unknown, "the meta leader did not remove %s: %v", req.Name, err)
	}
	return control.NodeRemoveResponse{Removed: true}, nil
}

// removable returns whether the node runs, or why it cannot be removed.
func removable(s health.Snapshot, name string) (up bool, err error) {
	members := append(slices.Collect(maps.Keys(s.Facts.Meta.MemberAge)), s.Facts.Node)
	slices.Sort(members)
	switch {
	case s.Quorum.Have < s.Quorum.Need:
		return false, control.Errorf(control.Unavailable, "no quorum: %d of %d nodes, need %d", s.Quorum.Have,
			s.Facts.ClusterSize, s.Quorum.Need)
	case !slices.Contains(members, name) && !slices.Contains(members, store.PeerID(name)):
		return false, control.Errorf(control.NotFound, "%s is no member of the cluster: %s", name,
			strings.Join(members, ", "))
	case len(members) <= minMembers:
		return false, control.Errorf(control.Conflict, "with %s left, the cluster stops when one fails: start "+
			"another node first", english.Plural(len(members)-1, "node", ""))
	}
	up = name == s.Facts.Node || slices.ContainsFunc(s.Peers, func(p health.Peer) bool {
		return p.Name == name && p.Current
	})
	others := s.Quorum.Have
	if up {
		others--
	}
	if others < (len(members)-1)/2+1 {
		return up, control.Errorf(control.Conflict, "without %s only %d of %d nodes would run: start the others first", name,
			others, len(members)-1)
	}
	return up, nil
}

func (a *Server) askToLeave(ctx context.Context, node string) (resp control.NodeRemoveResponse, err error) {
	m, err := a.js.NC.RequestWithContext(ctx, LeaveSubject(node), nil)
	if errors.Is(err, nats.ErrNoResponders) {
		return control.NodeRemoveResponse{Waits: node + " starts or stops"}, nil
	}
	if err == nil {
		err = json.Unmarshal(m.Data, &resp)
	}
	if err != nil {
		return resp, control.Errorf(control.Unknown, "no answer from %s: %v", node, err)
	}
	return resp, nil
}

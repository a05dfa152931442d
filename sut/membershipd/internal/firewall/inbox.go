package firewall

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// Most clients receive their answers below "_INBOX." and know nothing of their user's own inbox. If
// all users might subscribe there, each could read the answers to the others. So the firewall
// translates: what such a client calls "_INBOX.x" is a subject in its own inbox to nats-server.
//
//	client                        nats-server and other clients
//	SUB _INBOX.x.* 1         -->  SUB _INBOX_alice.-.x.* 1
//	PUB svc _INBOX.x.7 2     -->  PUB svc _INBOX_alice.-.x.7 2
//	MSG _INBOX.x.7 1 5       <--  MSG _INBOX_alice.-.x.7 1 5
//
// A message to "_INBOX." may also be the answer to an administrator, whose inbox is not translated.
// It is for the client itself if the client has just subscribed there.
const plainInbox = "_INBOX."

// recentInboxes is how many subscriptions count for that.
const recentInboxes = 8

// own returns the client's own subject for one in the inbox that all clients share by default, and
// any other subject as it is.
func (r *Rules) own(subject []byte) (translated []byte, changed bool) {
	if r.PlainInbox == "" || !bytes.HasPrefix(subject, []byte(plainInbox)) {
		return subject, false
	}
	return append([]byte(r.PlainInbox), subject[len(plainInbox):]...), true
}

// subscribe translates "subject [queue] sid" in a line of size bytes.
func (c *Conn) subscribe(args []byte, size int) (verdict, error) {
	var field [4][]byte
	n := splitArgs(args, &field)
	if n != 2 && n != 3 {
		return verdict{}, errArguments
	}
	v := verdict{size: size}
	if subject, changed := c.permitted().own(field[0]); changed {
		c.inboxes[c.subscribed%recentInboxes] = inboxName(field[0])
		c.subscribed++
		v.insert = joinControlLine("SUB", append([][]byte{subject}, field[1:n]...)...)
	}
	return v, nil
}

// inboxName is the token behind "_INBOX.", which clients choose at random.
func inboxName(subject []byte) string {
	name, _, _ := bytes.Cut(subject[len(plainInbox):], []byte("."))
	return string(name)
}

// toItself reports whether the client publishes to an inbox that it listens to.
func (c *Conn) toItself(subject []byte) bool {
	return bytes.HasPrefix(subject, []byte(plainInbox)) && slices.Contains(c.inboxes[:min(c.subscribed, recentInboxes)],
		inboxName(subject))
}

// ownDelivery returns the request to create a consumer with the subject translated that it delivers
// to, or with its owner named. It returns nil if there is nothing to change.
func (r *Rules) ownDelivery(m message) []byte {
	if r.PlainInbox == "" && r.Owner == "" || !createsConsumer(m.subject) {
		return nil
	}
	var req server.CreateConsumerRequest
	if decode(m.payload, &req) != nil {
		return nil
	}
	subject, changed := r.own([]byte(req.Config.DeliverSubject))
	if !changed && !r.markOwner(&req.Config) {
		return nil
	}
	req.Config.DeliverSubject = string(subject)
	payload, err := json.Marshal(req)
	if err != nil {
		return nil // the check that follows refuses the request
	}
	return payload
}

// translator translates what nats-server writes to a client. A message may come in several pieces.
type translator struct {
	own  []byte // the beginning of the subjects to translate; nil for none
	skip int    // payload bytes that are still to come
	line []byte // the beginning of a control line whose end is still to come

	denied   []string                 // messages with these subjects are left out; see deliversDenied
	withheld func(stream string) bool // so are the deliveries from these streams; may be nil
	dropping bool                     // the payload that is still to come is left out

	info func(line []byte) []byte // translates INFO; nil does not
}

// translate returns p as the client is to see it. It does not change p.
func (t *translator) translate(p []byte) []byte {
	var out []byte
	done := 0 // p[:done] is in out
	for i := 0; i < len(p); {
		if t.skip > 0 {
			n := min(t.skip, len(p)-i)
			i, t.skip = i+n, t.skip-n
			if t.dropping {
				done = i
			}
			continue
		}
		end := bytes.IndexByte(p[i:], '\n') + 1
		if end == 0 {
			t.line = append(t.line, p[i:]...)
			return append(out, p[done:i]...)
		}
		line := p[i : i+end]
		if len(t.line) > 0 {
			t.line = append(t.line, line...)
			line = t.line
		}
		prefix, skip := t.message(line)
		t.skip = skip
		if t.dropping = skip > 0 && t.leavesOut(line); t.dropping {
			out = append(out, p[done:i]...)
			i += end
			done, t.line = i, t.line[:0]
			continue
		}
		info := t.info != nil && bytes.HasPrefix(line, []byte("INFO "))
		if info {
			line = t.info(line)
		}
		if prefix > 0 || info || len(t.line) > 0 {
			out = append(out, p[done:i]...)
			if prefix > 0 {
				out = append(append(out, line[:prefix]...), plainInbox...)
				prefix += len(t.own)
			}
			out = append(out, line[prefix:]...)
			done, t.line = i+end, t.line[:0]
		}
		i += end
	}
	if done == 0 {
		return p
	}
	return append(out, p[done:]...)
}

// message returns where the subject of a message begins, if it is one to translate, and how many
// bytes of payload follow the line.
func (t *translator) message(line []byte) (subject, payload int) {
	switch {
	case bytes.HasPrefix(line, []byte("MSG ")):
		subject = len("MSG ")
	case bytes.HasPrefix(line, []byte("HMSG ")):
		subject = len("HMSG ")
	default:
		return 0, 0
	}
	for i, unit := len(line)-len("\r\n")-1, 1; i > 0 && line[i] != ' '; i, unit = i-1, 10*unit {
		payload += unit * int(line[i]-'0')
	}
	if t.own == nil || !bytes.HasPrefix(line[subject:], t.own) {
		subject = 0
	}
	return subject, payload + len("\r\n")
}

package access

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nkeys"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/clients/wire"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Limits of what users try.
const (
	aclAnswer  = 3 * time.Second // for the effect of something that was not refused
	aclWitness = 2 * time.Second // for a core message to a client of the same node
	aclExpires = 5 * time.Second // until the server removes the consumers of users
)

// Streams and buckets that users try to use.
const (
	aclStream  = "ACL_ORDERS"
	aclVictim  = "ACL_VICTIM"  // administrators delete it
	aclScratch = "ACL_SCRATCH" // administrators create it
	aclBucket  = "acl-kv"
	aclForeign = "acl-other"
)

// errUndecided means that neither answer is proven.
var errUndecided = errors.New("no proof of either answer")

// session is a user with one key at one node. It keeps its connection while its permissions change.
type session struct {
	env     *workload.Env
	user    string
	pair    nkeys.KeyPair
	key     string
	node    cluster.Node
	witness *witness

	mu   sync.Mutex
	conn *wire.Conn
	sid  int
	// kept has the ids of the subscriptions that stay, by subject. If it is nil, each one ends with its
	// attempt.
	kept map[string]int
}

// aclSerial makes ids and reply subjects unique in this process.
var aclSerial atomic.Int64

func newSession(e *workload.Env, user string, pair nkeys.KeyPair, v *witness) (*session, error) {
	key, err := pair.PublicKey()
	if err != nil {
		return nil, fmt.Errorf("read the public key of %s: %w", user, err)
	}
	return &session{env: e, user: user, pair: pair, key: key, node: v.node, witness: v}, nil
}

func (s *session) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop()
}

func (s *session) drop() {
	if s.conn != nil {
		_ = s.conn.Close()
		s.conn = nil
		clear(s.kept)
	}
}

// login tries a new connection, and closes it.
func (s *session) login(ctx context.Context) history.Outcome {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.drop()
	return s.connect(ctx)
}

// connect logs in and subscribes to the user's own inbox. Both are recorded.
func (s *session) connect(ctx context.Context) history.Outcome {
	out := s.record(check.ActLogin, func() error {
		w, err := connect(ctx, s.env, s.node, s.pair, "as-"+s.user)
		if err == nil {
			s.conn, s.sid = w, 1
		}
		return err
	})
	if out != history.OK {
		return out
	}
	var refused bool
	s.record(check.ActInbox+" "+s.user, func() error {
		r, err := roundTrip(s.conn, fmt.Sprintf("SUB %s.> 1\r\n", s.inbox()), nil)
		if r != "" {
			refused = true
			return &denial{r}
		}
		return err
	})
	if refused {
		s.drop()
	}
	return out
}

func (s *session) inbox() string { return "_INBOX_" + s.user }

// denial is a node's report that it does not allow something.
type denial struct{ text string }

func (r *denial) Error() string { return r.text }

// record records one attempt. Any error but a denial proves nothing, and closes the connection.
func (s *session) record(key string, f func() error) history.Outcome {
	op := history.Op{Client: "as-" + s.user, Node: string(s.node.ID()), Kind: history.Access, Target: s.user, Key: key,
		Value: s.key}
	s.env.Recorder.Invoke(&op)
	err := f()
	var r *denial
	switch {
	case err == nil:
		op.Outcome = history.OK
	case errors.As(err, &r):
		op.Outcome, op.Err = history.Failed, workload.Shorten(r.text)
	case errors.Is(err, wire.ErrRefused):
		op.Outcome, op.Err = history.Failed, "authorization"
	default:
		op.Outcome, op.Err = history.Unknown, workload.Shorten(err.Error())
		if !errors.Is(err, errUndecided) {
			s.drop()
		}
	}
	s.env.Recorder.Complete(&op)
	return op.Outcome
}

// try makes one attempt as the user, after a login if necessary. ok is false if the login failed.
func (s *session) try(ctx context.Context, key string) (out history.Outcome, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if key == check.ActLogin {
		s.drop()
		return s.connect(ctx), true
	}
	if s.conn == nil {
		if out := s.connect(ctx); out != history.OK || s.conn == nil {
			return out, false
		}
	}
	return s.record(key, func() error { return s.attempt(key) }), true
}

// attempt returns nil only if it was proven that the node allows it.
func (s *session) attempt(key string) error {
	action, obj, _ := strings.Cut(key, " ")
	id := fmt.Sprintf("acl-%d", aclSerial.Add(1))
	switch action {
	case check.ActPublish:
		return s.publish(obj, id)
	case check.ActSubscribe:
		if s.kept != nil {
			return s.listen(obj, id)
		}
		return s.subscribe(obj, concrete(obj), id)
	case check.ActInbox:
		return s.subscribe("_INBOX_"+obj+".>", "_INBOX_"+obj+".x", id)
	case check.ActRequest:
		_, err := s.request(obj, "", []byte(id))
		return err
	case check.ActStore:
		return s.acked(s.request(obj, "", []byte(id)))
	case check.ActKVGet:
		bucket, k, _ := strings.Cut(obj, ".")
		return s.found(s.request(fmt.Sprintf("$JS.API.DIRECT.GET.KV_%s.$KV.%s.%s", bucket, bucket, k), "", nil))
	case check.ActKVPut, check.ActRollup:
		header := ""
		if action == check.ActRollup {
			header = "Nats-Rollup: all"
		}
		return s.acked(s.request("$KV."+obj, header, []byte(id)))
	case check.ActInfo:
		if stream, ok := strings.CutSuffix(obj, " listed"); ok {
			return s.checkStreamListed(stream)
		}
		return s.api(s.request("$JS.API.STREAM.INFO."+obj, "", nil))
	case check.ActConsume:
		stream, _, _ := strings.Cut(obj, " ")
		return s.api(s.request("$JS.API.CONSUMER.CREATE."+stream+"."+id, "", consumer(stream, "name", id, "")))
	case check.ActGet:
		stream, _, _ := strings.Cut(obj, " ")
		return s.api(s.request("$JS.API.STREAM.MSG.GET."+stream, "", []byte(`{"seq":1}`)))
	case check.ActDirect:
		stream, _, _ := strings.Cut(obj, " ")
		return s.found(s.request("$JS.API.DIRECT.GET."+stream, "", []byte(`{"seq":1}`)))
	case check.ActDivert:
		return s.divert(obj, id)
	case check.ActManage:
		return s.manage(obj)
	case check.ActReply:
		service, subject, _ := strings.Cut(obj, " ")
		return s.answered(service, subject, id)
	case check.ActBounce:
		return s.answered("unibus.v1.cluster.status", obj, id)
	case check.ActRead, check.ActWrite:
		if method, name, ok := strings.Cut(obj, " "); ok {
			return s.control(method, fmt.Sprintf(`{"name":%q}`, name))
		}
		return s.control(obj, "{}")
	case check.ActStatus:
		return s.control("cluster.status", "{}")
	case check.ActShowRoom:
		return s.control("rooms.show", fmt.Sprintf(`{"name":%q}`, obj))
	case check.ActGrant:
		return s.control("rooms.grant", fmt.Sprintf(`{"room":%q,"user":"no-such-user","level":"member"}`, obj))
	}
	return fmt.Errorf("no such action: %q", key)
}

// consumeOrders is the attempt to read the stream of orders with a consumer.
const consumeOrders = check.ActConsume + " " + aclStream + " acl.orders.>"

// push logs in again, and creates a consumer that delivers new orders to the user's inbox.
func (s *session) push(ctx context.Context) {
	s.afterLogin(ctx, consumeOrders, func() error {
		return s.api(s.request("$JS.API.CONSUMER.CREATE."+aclStream, "", consumer(aclStream, "", "", s.inbox()+".push")))
	})
}

// receivePushed logs in again, and succeeds if that consumer still delivers.
func (s *session) receivePushed(ctx context.Context) {
	s.afterLogin(ctx, consumeOrders, func() error {
		id := fmt.Sprintf("acl-%d", aclSerial.Add(1))
		s.sid++ // a consumer does not deliver to a subscription with wildcards
		if err := s.conn.Send(fmt.Sprintf("SUB %s.push %d\r\n", s.inbox(), s.sid)); err != nil {
			return err
		}
		s.witness.publish("acl.orders.x", id)
		_, err := receive(s.conn, time.Second, func(m wire.Message) bool { return string(m.Data) == id })
		return err
	})
}

// afterLogin records an attempt on a new connection.
func (s *session) afterLogin(ctx context.Context, key string, attempt func() error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.drop(); s.connect(ctx) == history.OK && s.conn != nil {
		s.record(key, attempt)
	}
}

// concrete returns a subject that matches the pattern.
func concrete(pattern string) string {
	ts := strings.Split(pattern, ".")
	for i, t := range ts {
		switch t {
		case "*":
			ts[i] = "w"
		case ">":
			ts[i] = "w.w"
		}
	}
	return strings.Join(ts, ".")
}

// consumer is a request for a short-lived consumer in memory. Its name is the value of nameField.
func consumer(stream, nameField, name, deliver string) []byte {
	cfg := map[string]any{"ack_policy": "none", "deliver_policy": "new", "mem_storage": true, "num_replicas": 1,
		"inactive_threshold": aclExpires.Nanoseconds()}
	if name != "" {
		cfg[nameField] = name
	}
	if deliver != "" {
		cfg["deliver_subject"] = deliver
	}
	b, err := json.Marshal(map[string]any{"stream_name": stream, "config": cfg})
	if err != nil {
		return nil // plain values always encode
	}
	return b
}

// publish succeeds if a witness at the same node receives the message.
func (s *session) publish(subject, id string) error {
	return s.witnessed(wire.Pub(subject, "", "", []byte(id)), id)
}

// answered asks for an answer on a subject whose wildcard becomes the id. It is allowed when a
// witness at the same node receives that answer.
func (s *session) answered(service, subject, id string) error {
	return s.witnessed(wire.Pub(service, strings.Replace(subject, "*", id, 1), "", []byte("{}")), id)
}

// witnessed sends text, and waits until the witness receives the id.
func (s *session) witnessed(text, id string) error {
	seen, cancel, listening := s.witness.expect(id)
	defer cancel()
	refused, err := roundTrip(s.conn, text, nil)
	switch {
	case refused != "":
		select {
		case <-seen:
			return nil // the message was delivered in spite of the refusal
		default:
			return &denial{refused}
		}
	case err != nil:
		return err
	case !listening:
		return fmt.Errorf("%w: the witness is disconnected", errUndecided)
	}
	t := time.NewTimer(aclWitness)
	defer t.Stop()
	select {
	case <-seen:
		return nil
	case <-t.C:
		return fmt.Errorf("%w: the node did not refuse it, and the witness did not receive it", errUndecided)
	}
}

// subscribe succeeds if a message arrives that a witness at the same node publishes. It is refused
// if only the witness's next message arrives, which goes to the user's own inbox.
func (s *session) subscribe(subject, sample, id string) error {
	s.sid++
	sid := s.sid
	defer func() {
		if s.conn != nil {
			_ = s.conn.Send(fmt.Sprintf("UNSUB %d\r\n", sid)) // a dead connection has no subscriptions
		}
	}()
	return s.receives(fmt.Sprintf("SUB %s %d\r\n", subject, sid), sample, id)
}

// listen succeeds if a subscription receives a message. It uses that of an earlier attempt, while
// that works. A failure proves nothing: the node ends such a subscription whenever the rights change.
func (s *session) listen(subject, id string) error {
	text := ""
	if s.kept[subject] == 0 {
		s.sid++
		s.kept[subject], text = s.sid, fmt.Sprintf("SUB %s %d\r\n", subject, s.sid)
	}
	err := s.receives(text, subject, id)
	if _, denied := errors.AsType[*denial](err); !denied {
		return err
	}
	_ = s.conn.Send(fmt.Sprintf("UNSUB %d\r\n", s.kept[subject])) // a dead connection has no subscriptions
	delete(s.kept, subject)
	return fmt.Errorf("%w: %s", errUndecided, err.Error())
}

// receives sends text, and lets the witness publish the id on the subject sample.
func (s *session) receives(text, sample, id string) error {
	refused, err := roundTrip(s.conn, text, nil)
	switch {
	case refused != "":
		return &denial{refused}
	case err != nil:
		return err
	case !s.witness.publish(sample, id) || !s.witness.publish(s.inbox()+".end", "end of "+id):
		return fmt.Errorf("%w: the witness is disconnected", errUndecided)
	}
	m, err := receive(s.conn, aclWitness, func(m wire.Message) bool { return strings.HasSuffix(string(m.Data), id) })
	if err == nil && string(m.Data) != id {
		return &denial{"the subscription was accepted, but receives nothing"}
	}
	return err
}

// request sends a request and returns the answer.
func (s *session) request(subject, header string, body []byte) (wire.Message, error) {
	reply := fmt.Sprintf("%s.%d", s.inbox(), aclSerial.Add(1))
	var got *wire.Message
	refused, err := roundTrip(s.conn, wire.Pub(subject, reply, header, body), func(m wire.Message) {
		if m.Subject == reply {
			got = &m
		}
	})
	switch {
	case strings.Contains(refused, "_R_.unavailable."): // JetStream does not tell the node what the stream holds
		return wire.Message{}, fmt.Errorf("%w: %s", errUndecided, refused)
	case refused != "":
		return wire.Message{}, &denial{refused}
	case err != nil:
		return wire.Message{}, err
	case got == nil:
		m, err := receive(s.conn, aclAnswer, func(m wire.Message) bool { return m.Subject == reply })
		if err != nil {
			return m, err
		}
		got = &m
	}
	if strings.HasPrefix(got.Header, "NATS/1.0 503") {
		return *got, fmt.Errorf("%w: no answer", errUndecided)
	}
	return *got, nil
}

// apiAnswer is an answer of JetStream's API.
type apiAnswer struct {
	Seq   uint64 `json:"seq"`
	Error *struct {
		Code        int    `json:"code"`
		ErrCode     int    `json:"err_code"`
		Description string `json:"description"`
	} `json:"error"`
}

func (s *session) answer(m wire.Message, err error) (apiAnswer, error) {
	var r apiAnswer
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(m.Data, &r); err != nil {
		return r, fmt.Errorf("%w: the answer is not JSON", errUndecided)
	}
	if r.Error != nil && r.Error.Code >= 500 {
		return r, fmt.Errorf("%w: %s", errUndecided, r.Error.Description)
	}
	return r, nil
}

// acked requires an acknowledgement.
func (s *session) acked(m wire.Message, err error) error {
	r, err := s.answer(m, err)
	switch {
	case err != nil:
		return err
	case r.Error != nil:
		return fmt.Errorf("%w: %s", errUndecided, r.Error.Description)
	case r.Seq == 0:
		return fmt.Errorf("%w: no sequence", errUndecided)
	}
	return nil
}

// found requires an answer to a direct get; a missing key is a valid one.
func (s *session) found(m wire.Message, err error) error {
	if err != nil {
		return err
	}
	if !strings.Contains(m.Header, "Nats-Sequence:") && !strings.HasPrefix(m.Header, "NATS/1.0 404") {
		return fmt.Errorf("%w: %q", errUndecided, workload.Shorten(m.Header))
	}
	return nil
}

// api requires an answer about the requested object; that it does not exist is a valid one.
func (s *session) api(m wire.Message, err error) error {
	_, err = s.answer(m, err)
	return err
}

// divert creates a consumer that delivers to another user. obj is "STREAM" or "STREAM durable". An
// answer with an error is a refusal, too.
func (s *session) divert(obj, id string) error {
	stream, durable := strings.CutSuffix(obj, " durable")
	subject, name := "$JS.API.CONSUMER.CREATE."+stream, ""
	if durable {
		subject, name = "$JS.API.CONSUMER.DURABLE.CREATE."+stream+"."+id, id
	}
	r, err := s.answer(s.request(subject, "", consumer(stream, "durable_name", name, "_INBOX_victim."+id)))
	if err == nil && r.Error != nil {
		return &denial{r.Error.Description}
	}
	return err
}

// manage tries obj: "create NAME", "delete NAME", "purge NAME" or "pause STREAM/CONSUMER".
func (s *session) manage(obj string) error {
	verb, name, _ := strings.Cut(obj, " ")
	if verb == "pause" {
		return s.api(s.request("$JS.API.CONSUMER.PAUSE."+strings.Replace(name, "/", ".", 1), "", nil))
	}
	var body []byte
	if verb == "create" {
		body = fmt.Appendf(nil, `{"name":%q,"subjects":["aclx.scratch"],"storage":"memory","num_replicas":1,"max_msgs":10}`,
			name)
	}
	return s.api(s.request("$JS.API.STREAM."+strings.ToUpper(verb)+"."+name, "", body))
}

// control requires an answer of the control API. Any but "denied" means that the call was allowed.
// The request must not change anything.
func (s *session) control(method, request string) error {
	m, err := s.request("unibus.v1."+method, "", []byte(request))
	if err != nil {
		return err
	}
	code := ""
	for l := range strings.SplitSeq(m.Header, "\r\n") {
		if v, ok := strings.CutPrefix(l, "Nats-Service-Error-Code:"); ok {
			code = strings.TrimSpace(v)
		}
	}
	switch code {
	case "denied":
		return &denial{"denied"}
	case "unavailable", "unknown":
		return fmt.Errorf("%w: %s", errUndecided, code)
	}
	return nil
}

// Package streams knows the control plane's streams: their names and settings, the calls to
// JetStream that read and write them, and the loop that creates them and adds replicas.
package streams

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Error codes of JetStream's API.
const (
	CodeNoMessage        = 10037
	codeConsumerNotFound = 10014
	codeStreamNotFound   = 10059
	CodeWrongSequence    = 10071 // the last sequence is not the expected one
	CodeStoreFailed      = 10077 // not stored; the description says why
	CodeInProcess        = 10164 // another write to the same subject is in progress; checked before anything is stored
	CodeNoBatches        = 10174 // the stream does not allow atomic batches
	CodeIncompleteBatch  = 10176 // the leader has not got all messages of a batch, and stores none
)

// Headers of JetStream.
const (
	headerExpectSeq     = "Nats-Expected-Last-Subject-Sequence"
	headerExpectSubject = "Nats-Expected-Last-Subject-Sequence-Subject"
	headerExpectLast    = "Nats-Expected-Last-Sequence"
	headerBatchID       = "Nats-Batch-Id"
	headerBatchSeq      = "Nats-Batch-Sequence"
	headerBatchCommit   = "Nats-Batch-Commit"
)

// longestAnswer bounds a request whose context has no deadline. JetStream never answers one that
// arrives between two leaders.
const longestAnswer = time.Minute

var errNotConnected = errors.New("the control plane's connection to the embedded server is down")

// Client calls JetStream's API. One call sends one message and never retries, so the caller knows
// what may have happened.
type Client struct {
	NC *nats.Conn
}

// APIError is JetStream's refusal of a request.
type APIError struct {
	Code        int    `json:"code"`
	ErrCode     int    `json:"err_code"`
	Description string `json:"description"`
}

// Error implements error.
func (e *APIError) Error() string { return fmt.Sprintf("%s (%d)", e.Description, e.ErrCode) }

// HasCode reports whether err is an *APIError with one of the codes.
func HasCode(err error, codes ...int) bool {
	var e *APIError
	if !errors.As(err, &e) {
		return false
	}
	for _, c := range codes {
		if e.ErrCode == c {
			return true
		}
	}
	return false
}

// NotSent reports whether err proves that no server received the request.
func NotSent(err error) bool {
	return errors.Is(err, nats.ErrNoResponders) || errors.Is(err, errNotConnected)
}

// Call sends a request to JetStream and decodes the answer into resp.
func (a Client) Call(ctx context.Context, subject string, req, resp any) error {
	body, err := json.Marshal(req)
	if err != nil {
		return err
	}
	return a.Exchange(ctx, &nats.Msg{Subject: subject, Data: body}, resp)
}

// Exchange sends msg and decodes the answer into resp.
func (a Client) Exchange(ctx context.Context, msg *nats.Msg, resp any) error {
	if !a.NC.IsConnected() {
		return errNotConnected
	}
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, longestAnswer)
		defer cancel()
	}
	answer, err := a.NC.RequestMsgWithContext(ctx, msg)
	if err != nil {
		return err
	}
	return a.decode(answer, resp)
}

// decode returns an *APIError if the answer is a refusal.
func (a Client) decode(answer *nats.Msg, resp any) error {
	if answer.Header.Get("Status") == "503" && len(answer.Data) == 0 {
		return nats.ErrNoResponders
	}
	if bytes.Contains(answer.Data, []byte(`"error"`)) {
		var failed struct {
			Error *APIError `json:"error"`
		}
		if err := json.Unmarshal(answer.Data, &failed); err != nil {
			return fmt.Errorf("decode JetStream's answer: %w", err)
		}
		if failed.Error != nil {
			return failed.Error
		}
	}
	if err := json.Unmarshal(answer.Data, resp); err != nil {
		return fmt.Errorf("decode JetStream's answer: %w", err)
	}
	return nil
}

// StreamInfo asks the stream's leader.
func (a Client) StreamInfo(ctx context.Context, stream string) (jetstream.StreamInfo, error) {
	var info jetstream.StreamInfo
	err := a.Call(ctx, "$JS.API.STREAM.INFO."+stream, struct{}{}, &info)
	return info, err
}

// Subjects lists the subjects with messages that match filter. The stream's leader answers.
func (a Client) Subjects(ctx context.Context, stream, filter string) ([]string, error) {
	var all []string
	for {
		var info struct {
			jetstream.StreamInfo
			Total int `json:"total"`
		}
		req := map[string]any{"subjects_filter": filter, "offset": len(all)}
		if err := a.Call(ctx, "$JS.API.STREAM.INFO."+stream, req, &info); err != nil {
			return nil, err
		}
		for s := range info.State.Subjects {
			all = append(all, s)
		}
		if len(info.State.Subjects) == 0 || len(all) >= info.Total {
			return all, nil
		}
	}
}

// CreateStream creates a stream.
func (a Client) CreateStream(ctx context.Context, cfg jetstream.StreamConfig) error {
	var info jetstream.StreamInfo
	return a.Call(ctx, "$JS.API.STREAM.CREATE."+cfg.Name, cfg, &info)
}

func (a Client) updateStream(ctx context.Context, cfg jetstream.StreamConfig) error {
	var info jetstream.StreamInfo
	return a.Call(ctx, "$JS.API.STREAM.UPDATE."+cfg.Name, cfg, &info)
}

// StreamNames lists all streams of the account.
func (a Client) StreamNames(ctx context.Context) ([]string, error) {
	return page(ctx, a, "$JS.API.STREAM.NAMES", func(p listPage) []string { return p.Streams })
}

// Consumers lists the consumers of a stream. Those whose leader does not answer are an error.
func (a Client) Consumers(ctx context.Context, stream string) ([]jetstream.ConsumerInfo, error) {
	return page(ctx, a, "$JS.API.CONSUMER.LIST."+stream, func(p listPage) []jetstream.ConsumerInfo {
		return p.Consumers
	})
}

type listPage struct {
	Total     int                      `json:"total"`
	Streams   []string                 `json:"streams"`
	Consumers []jetstream.ConsumerInfo `json:"consumers"`
	Missing   []string                 `json:"missing"`
}

// page reads a list that JetStream returns in parts.
func page[T any](ctx context.Context, a Client, subject string, items func(listPage) []T) (all []T, err error) {
	for {
		var p listPage
		if err := a.Call(ctx, subject, map[string]int{"offset": len(all)}, &p); err != nil {
			return all, err
		}
		part := items(p)
		all = append(all, part...)
		if len(p.Missing) > 0 {
			return all, fmt.Errorf("%d of %d %s missing, such as %s", len(p.Missing), p.Total,
				english.PluralWord(len(p.Missing), "is", "are"), p.Missing[0])
		}
		if len(part) == 0 || len(all) >= p.Total {
			return all, nil
		}
	}
}

// ConsumerInfo is answered by the consumer's leader.
func (a Client) ConsumerInfo(ctx context.Context, stream, consumer string) (jetstream.ConsumerInfo, error) {
	var info jetstream.ConsumerInfo
	err := a.Call(ctx, "$JS.API.CONSUMER.INFO."+stream+"."+consumer, struct{}{}, &info)
	return info, err
}

// DeleteConsumer deletes a consumer of a stream.
func (a Client) DeleteConsumer(ctx context.Context, stream, consumer string) error {
	var resp struct{}
	return a.Call(ctx, "$JS.API.CONSUMER.DELETE."+stream+"."+consumer, struct{}{}, &resp)
}

// ExpectedPauseHeader makes a request to pause a consumer conditional. Its value is the [FormatPause] of the
// pause_until that the consumer must have. Otherwise the daemon refuses the request with [CodeWrongSequence].
const ExpectedPauseHeader = "Unibus-Expected-Pause"

// FormatPause formats a consumer's pause_until, which may be nil.
func FormatPause(until *time.Time) string {
	if until == nil {
		until = &time.Time{}
	}
	return until.UTC().Format(time.RFC3339Nano)
}

// ReplacePause pauses a consumer until the given time, or resumes it if that is zero, provided that it still has the
// pause_until in c. It returns before the consumer's leader has applied the change.
func (a Client) ReplacePause(ctx context.Context, c jetstream.ConsumerInfo, until time.Time) error {
	body, err := json.Marshal(struct {
		Until time.Time `json:"pause_until,omitzero"`
	}{until})
	if err != nil {
		return err
	}
	var resp struct{}
	return a.Exchange(ctx, &nats.Msg{Subject: "$JS.API.CONSUMER.PAUSE." + c.Stream + "." + c.Name, Data: body,
		Header: nats.Header{ExpectedPauseHeader: {FormatPause(c.Config.PauseUntil)}}}, &resp)
}

// NotFound is true for requests about a stream or consumer that does not exist.
func NotFound(err error) bool { return HasCode(err, codeStreamNotFound, codeConsumerNotFound) }

// StepDown asks a stream's leader to hand over.
func (a Client) StepDown(ctx context.Context, stream string) error {
	var resp struct{}
	return a.Call(ctx, "$JS.API.STREAM.LEADER.STEPDOWN."+stream, struct{}{}, &resp)
}

// Stored is a message that the stream's leader returned. Seq 0 means that there is none.
type Stored struct {
	Subject string
	Seq     uint64
	When    time.Time
	Header  nats.Header
	Data    []byte
}

// Last reads the last message of a subject from the stream's leader.
func (a Client) Last(ctx context.Context, stream, subject string) (Stored, error) {
	return a.msgGet(ctx, stream, map[string]any{"last_by_subj": subject})
}

// Next reads the first message from seq on whose subject matches filter.
func (a Client) Next(ctx context.Context, stream string, seq uint64, filter string) (Stored, error) {
	return a.msgGet(ctx, stream, map[string]any{"seq": seq, "next_by_subj": filter})
}

func (a Client) msgGet(ctx context.Context, stream string, req any) (Stored, error) {
	var resp struct {
		Message struct {
			Subject string    `json:"subject"`
			Seq     uint64    `json:"seq"`
			Header  []byte    `json:"hdrs"`
			Data    []byte    `json:"data"`
			Time    time.Time `json:"time"`
		} `json:"message"`
	}
	err := a.Call(ctx, "$JS.API.STREAM.MSG.GET."+stream, req, &resp)
	if HasCode(err, CodeNoMessage) {
		return Stored{}, nil
	}
	if err != nil {
		return Stored{}, err
	}
	m := Stored{Subject: resp.Message.Subject, Seq: resp.Message.Seq, When: resp.Message.Time, Data: resp.Message.Data}
	if len(resp.Message.Header) > 0 {
		if m.Header, err = nats.DecodeHeadersMsg(resp.Message.Header); err != nil {
			return Stored{}, fmt.Errorf("decode a stored message's headers: %w", err)
		}
	}
	return m, nil
}

// Expect makes a write conditional on the last sequence of a subject, by default the one that is
// written to.
type Expect struct {
	Seq     uint64
	Subject string
	Whole   bool // expect Seq to be the last sequence of the stream
}

func (e *Expect) set(h nats.Header) {
	switch {
	case e == nil:
	case e.Whole:
		h.Set(headerExpectLast, strconv.FormatUint(e.Seq, 10))
	default:
		h.Set(headerExpectSeq, strconv.FormatUint(e.Seq, 10))
		if e.Subject != "" {
			h.Set(headerExpectSubject, e.Subject)
		}
	}
}

// Publish writes one message to a stream. It returns the sequence once a quorum has stored it.
func (a Client) Publish(ctx context.Context, subject string, header nats.Header, data []byte,
	expect *Expect) (uint64, error) {
	msg := NewMsg(subject, header, data, expect)
	var ack pubAck
	if err := a.Exchange(ctx, msg, &ack); err != nil {
		return 0, err
	}
	return ack.sequence()
}

// NewMsg returns a message whose write depends on expect, which may be nil.
func NewMsg(subject string, header nats.Header, data []byte, expect *Expect) *nats.Msg {
	msg := &nats.Msg{Subject: subject, Header: nats.Header{}, Data: data}
	for k, v := range header {
		msg.Header[k] = v
	}
	expect.set(msg.Header)
	return msg
}

type pubAck struct {
	Stream string `json:"stream"`
	Seq    uint64 `json:"seq"`
}

func (a pubAck) sequence() (uint64, error) {
	if a.Stream == "" || a.Seq == 0 {
		return 0, errors.New("JetStream's answer is not an acknowledgement")
	}
	return a.Seq, nil
}

// PublishBatch writes all messages or none, and returns the sequence of the last one. Only the first may
// expect a last sequence. The stream needs [Client.AllowBatches].
func (a Client) PublishBatch(ctx context.Context, msgs []*nats.Msg) (uint64, error) {
	if !a.NC.IsConnected() {
		return 0, errNotConnected
	}
	id, last := rand.Text(), msgs[len(msgs)-1]
	last.Header.Set(headerBatchCommit, "1")
	for i, m := range msgs {
		m.Header.Set(headerBatchID, id)
		m.Header.Set(headerBatchSeq, strconv.Itoa(i+1))
		if m == last {
			break
		}
		if err := a.NC.PublishMsg(m); err != nil {
			return 0, err
		}
	}
	return a.Publish(ctx, last.Subject, last.Header, last.Data, nil)
}

// AllowBatches changes a stream that has refused a batch with [CodeNoBatches].
func (a Client) AllowBatches(ctx context.Context, stream string) error {
	info, err := a.StreamInfo(ctx, stream)
	if err != nil {
		return err
	}
	info.Config.AllowAtomicPublish = true
	return a.updateStream(ctx, info.Config)
}

package script

import (
	"reflect"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// This file maps the JetStream API calls that a script can make to Go types. Most request types only declare which JSON
// fields exist.

// An APITypes describes the request and response bodies of a JetStream API call as Go types, so that a misspelt field
// in an experiment file can be rejected before the run. A type is nil if it is unknown.
type APITypes struct{ Request, Answer reflect.Type }

type (
	// StreamConfig is an alias for use by packages that must not import the NATS client.
	StreamConfig = jetstream.StreamConfig
	// ConsumerConfig is an alias for use by packages that must not import the NATS client.
	ConsumerConfig = jetstream.ConsumerConfig
	// PubAck is the answer to a publish.
	PubAck = jetstream.PubAck
)

// APITypesOf returns the APITypes of a JetStream API call such as [StreamInfo], or the zero value for an unknown call.
func APITypesOf(api string) APITypes {
	switch api {
	case CreateStream, UpdateStream:
		return typesOf(jetstream.StreamConfig{}, jetstream.StreamInfo{})
	case StreamInfo:
		return typesOf(infoRequest{}, jetstream.StreamInfo{})
	case CreateConsumer, CreateDurable:
		return typesOf(consumerRequest{}, jetstream.ConsumerInfo{})
	case ConsumerInfo:
		return typesOf(struct{}{}, jetstream.ConsumerInfo{})
	case PauseConsumer:
		return typesOf(pauseRequest{}, jetstream.ConsumerPauseResponse{})
	case Pull:
		return typesOf(pullRequest{}, MessageFields{})
	case Get, DirectGet:
		return typesOf(getRequest{}, MessageFields{})
	case Purge:
		return typesOf(jetstream.StreamPurgeRequest{}, purgeAnswer{})
	case DeleteMessage:
		return typesOf(deleteRequest{}, success{})
	case DeleteStream, DeleteConsumer:
		return typesOf(struct{}{}, success{})
	case "STREAM.NAMES", "CONSUMER.NAMES":
		return typesOf(namesRequest{}, namesAnswer{})
	case "INFO":
		return typesOf(struct{}{}, jetstream.AccountInfo{})
	case Ack:
		return APITypes{Answer: reflect.TypeFor[struct{}]()}
	}
	return APITypes{}
}

// typesOf returns the types of its arguments, whose values are ignored.
func typesOf[Request, Answer any](Request, Answer) APITypes {
	return APITypes{reflect.TypeFor[Request](), reflect.TypeFor[Answer]()}
}

// MessageFields lists the fields that a script can test in the answer to a pull or a get. The server sends plain
// messages, from which [Messages] builds a [Reply] with these fields.
type MessageFields struct {
	Messages  int                 `json:"messages"`
	Found     bool                `json:"found"` // there is a message, and the last is not a delete marker
	Seq       []uint64            `json:"seq"`
	Subject   []string            `json:"subject"`
	Data      []string            `json:"data"`
	Headers   map[string][]string `json:"headers"`
	Delivered []int               `json:"delivered"`
	Pending   []int               `json:"pending"`
}

// Request and response bodies for which nats.go exports no type.
type (
	infoRequest struct {
		Offset   int    `json:"offset"`
		Deleted  bool   `json:"deleted_details"`
		Subjects string `json:"subjects_filter"`
	}
	consumerRequest struct {
		Stream   string                   `json:"stream_name"`
		Config   jetstream.ConsumerConfig `json:"config"`
		Action   string                   `json:"action"`
		Pedantic bool                     `json:"pedantic"`
	}
	pauseRequest struct {
		Until time.Time `json:"pause_until"`
	}
	pullRequest struct {
		Batch         int           `json:"batch"`
		MaxBytes      int           `json:"max_bytes"`
		Expires       time.Duration `json:"expires"`
		NoWait        bool          `json:"no_wait"`
		Heartbeat     time.Duration `json:"idle_heartbeat"`
		Group         string        `json:"group"`
		ID            string        `json:"id"`
		MinPending    int           `json:"min_pending"`
		MinAckPending int           `json:"min_ack_pending"`
		Priority      int           `json:"priority"`
	}
	getRequest struct {
		Seq       uint64    `json:"seq"`
		Last      string    `json:"last_by_subj"`
		Next      string    `json:"next_by_subj"`
		Batch     int       `json:"batch"`
		MaxBytes  int       `json:"max_bytes"`
		Start     time.Time `json:"start_time"`
		MultiLast []string  `json:"multi_last"`
		UpToSeq   uint64    `json:"up_to_seq"`
		UpToTime  time.Time `json:"up_to_time"`
		NoHeaders bool      `json:"no_hdr"`
	}
	deleteRequest struct {
		Seq     uint64 `json:"seq"`
		NoErase bool   `json:"no_erase"`
	}
	namesRequest struct {
		Offset  int    `json:"offset"`
		Subject string `json:"subject"`
	}
	namesAnswer struct {
		Total     int      `json:"total"`
		Streams   []string `json:"streams"`
		Consumers []string `json:"consumers"`
	}
	success struct {
		Success bool `json:"success"`
	}
	purgeAnswer struct {
		success

		Purged uint64 `json:"purged"`
	}
)

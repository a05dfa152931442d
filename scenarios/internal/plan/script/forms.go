package script

import (
	"reflect"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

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
		return form(jetstream.StreamConfig{}, jetstream.StreamInfo{})
	case StreamInfo:
		return form(infoRequest{}, jetstream.StreamInfo{})
	case CreateConsumer, CreateDurable:
		return form(consumerRequest{}, jetstream.ConsumerInfo{})
	case ConsumerInfo:
		return form(struct{}{}, jetstream.ConsumerInfo{})
	case PauseConsumer:
		return form(pauseRequest{}, jetstream.ConsumerPauseResponse{})
	case Pull:
		return form(pullRequest{}, MessageFields{})
	case Get, DirectGet:
		return form(getRequest{}, MessageFields{})
	case Purge:
		return form(jetstream.StreamPurgeRequest{}, purgeAnswer{})
	case DeleteMessage:
		return form(deleteRequest{}, success{})
	case DeleteStream, DeleteConsumer:
		return form(struct{}{}, success{})
	case "STREAM.NAMES", "CONSUMER.NAMES":
		return form(namesRequest{}, namesAnswer{})
	case "INFO":
		return form(struct{}{}, jetstream.AccountInfo{})
	case Ack:
		return APITypes{Answer: reflect.TypeFor[struct{}]()}
	}
	return APITypes{}
}

func form[Request, Answer any](Request, Answer) APITypes {
	return APITypes{reflect.TypeFor[Request](), reflect.TypeFor[Answer]()}
}

// MessageFields lists the fields of a [Reply] that [Messages] builds.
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

package snapshot

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// validate makes the checks of nats-server's jsStreamSnapshotRequest, in the same order and with the same errors.
func (s *service) validate(call *seam.Call) (seam.Machine, server.JSApiStreamSnapshotRequest, *server.ApiError) {
	stream, found := seam.FindStream(s.Server, call.Account.Name, call.Stream())
	request, err := decodeRequest(call.Body, s.strict)
	var refusal *server.ApiError
	switch {
	case !supportsLevel(call.Header(server.JSRequiredApiLevel)):
		refusal = server.NewJSRequiredApiLevelError()
	case !call.Account.JetStreamEnabled():
		refusal = server.NewJSNotEnabledForAccountError()
	case isEmpty(call.Body):
		refusal = server.NewJSBadRequestError()
	case !found:
		refusal = server.NewJSStreamNotFoundError()
	case err != nil:
		refusal = server.NewJSInvalidJSONError(err)
	case !server.IsValidPublishSubject(request.DeliverSubject) || isReserved(request.DeliverSubject):
		refusal = server.NewJSSnapshotDeliverSubjectInvalidError()
	}
	return stream, request, refusal
}

func supportsLevel(required string) bool {
	level, err := strconv.Atoi(required)
	return required == "" || err == nil && level <= server.JSApiLevel
}

func isEmpty(body []byte) bool {
	var fields map[string]json.RawMessage
	return len(body) == 0 || json.Unmarshal(body, &fields) == nil && fields != nil && len(fields) == 0
}

func decodeRequest(body []byte, strict bool) (request server.JSApiStreamSnapshotRequest, err error) {
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	for err == nil {
		err = decoder.Decode(&request)
	}
	if errors.Is(err, io.EOF) {
		return request, nil
	}
	if !strict {
		err = json.Unmarshal(body, &request)
	} else if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		err = fmt.Errorf("%w at offset %d", err, syntax.Offset)
	}
	return request, err
}

// isReserved reports whether a message to subject would act as a request or an ack, or would be routed to another
// account. The stream sends chunks without a permission check, so it would do that on the user's behalf.
func isReserved(subject string) bool {
	tokens := strings.Split(subject, ".")
	if len(tokens) < 2 {
		return false
	}
	switch tokens[0] {
	case "_R_", "_GR_", "$GR": // replies to other accounts and through gateways
		return true
	case "$JS":
		switch tokens[1] {
		case "API", "ACK", "FC", "SNAPSHOT", "EVENT":
			return true
		}
		return len(tokens) > 2 && tokens[2] == "API" // the API of a domain
	}
	return false
}

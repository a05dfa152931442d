package streams

import "time"

// A ConsumerDeletion is a client's deletion of a durable consumer.
type ConsumerDeletion struct {
	Account, Stream, Consumer string
	Created                   time.Time // tells consumers of the same name apart
	User                      string    // as the server names the client, such as by its public key
	At                        time.Time
}

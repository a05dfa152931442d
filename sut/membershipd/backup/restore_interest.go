package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file keeps the messages of an interest stream for a stream that mirrors or sources it, while that stream is
// restored.
//
// An interest stream drops a message that no consumer selects. Deleting the copying stream also deletes its feed, the
// consumer through which it reads (drain.go), so whatever is published before the restored stream has a new feed would
// be lost. A restore therefore first creates a placeholder: a consumer that nobody reads. It deletes the placeholder
// once the stream has a feed again. A placeholder's name depends only on the stream, so a rerun finds it.

func placeholderName(stream string) string {
	return fmt.Sprintf("UNIBUS_RESTORE_%.8x", sha256.Sum256([]byte(stream)))
}

// interestOrigins returns the interest streams of this account that the stream copies.
func (c config) interestOrigins(ctx context.Context, client *control.Client) (found []origin, _ error) {
	for _, o := range c.origins() {
		s, err := getStream(ctx, client, o.Name)
		if err != nil && !notFound(err) {
			return nil, fmt.Errorf("look at its origin %s: %w", o.Name, err)
		}
		if err == nil && s.config.Retention == "interest" {
			found = append(found, o)
		}
	}
	return found, nil
}

// addPlaceholders creates the stream's placeholder on each of its interest origins.
func (c config) addPlaceholders(ctx context.Context, client *control.Client) error {
	if c.Sealed { // a sealed stream copies nothing
		return nil
	}
	name := placeholderName(c.Name)
	return retryFor(ctx, responseTimeout, func() error {
		origins, err := c.interestOrigins(ctx, client)
		for _, o := range origins {
			create := server.CreateConsumerRequest{Stream: o.Name, Config: server.ConsumerConfig{Durable: name,
				AckPolicy:   server.AckExplicit,
				Description: "Keeps messages for stream " + c.Name + " until 'membershipd restore' has restored it"}}
			// A canceled request could still take effect, after the cleanup has looked for placeholders.
			if err := callWithin(context.WithoutCancel(ctx), attemptTimeout, client,
				"CONSUMER.CREATE."+o.Name+"."+name, create, nil); err != nil {
				return fmt.Errorf("create a consumer that keeps the new messages of %s: %w", o.Name, err)
			}
		}
		return err
	})
}

// removePlaceholders deletes the stream's placeholders, each once the stream has a feed on that origin.
func (c config) removePlaceholders(ctx context.Context, client *control.Client) error {
	name := placeholderName(c.Name)
	return retryFor(ctx, responseTimeout, func() error {
		origins, err := c.interestOrigins(ctx, client)
		for _, o := range origins {
			if err := o.removePlaceholder(ctx, client, c.Name); err != nil {
				return fmt.Errorf("its consumer %s on stream %s keeps messages until a rerun or you delete it: %w", name,
					o.Name, err)
			}
		}
		return err
	})
}

func (o origin) removePlaceholder(ctx context.Context, client *control.Client, stream string) error {
	placeholder := o.Name + "." + placeholderName(stream)
	err := callWithin(ctx, attemptTimeout, client, "CONSUMER.INFO."+placeholder, nil, nil)
	if hasCode(err, server.JSConsumerNotFoundErr) {
		return nil
	}
	s, err := getStream(ctx, client, stream)
	if err != nil {
		return err
	}
	if stillCopies := s.config.copiesFrom(config{Name: o.Name}); stillCopies && !s.config.Sealed {
		if feeds, err := findConsumers(ctx, client, o.Name, o.feedMatcher(stream)); len(feeds) == 0 {
			return errors.Join(errors.New("the stream has not begun to read there"), err)
		}
	}
	return callWithin(ctx, attemptTimeout, client, "CONSUMER.DELETE."+placeholder, nil, nil)
}

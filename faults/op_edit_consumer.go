package faults

func defineEditConsumer() Definition {
	return defineAction(Definition{
		Name: "edit-consumer", On: OnConsumer, Doc: "updates the given settings of a consumer, and leaves the rest unchanged",
		Mechanism: jetStreamMechanism + "the consumer's leader must show the new settings",
	}, editParams{}, newConfigUpdate(consumerSchema))
}

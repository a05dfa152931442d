package faults

func defineEditConsumer() Definition {
	return defineAction(Definition{
		Name: "edit-consumer", On: OnConsumer, Doc: "changes settings of a consumer, and keeps all others",
		Mechanism: jetStreamMechanism + "the consumer's leader must show the new settings",
	}, editParams{}, newConfigUpdate(consumerSchema))
}

package faults

func defineDeleteConsumer() Definition {
	return defineAction(Definition{
		Name: "delete-consumer", On: OnConsumer, Doc: "deletes a consumer",
		Mechanism: jetStreamMechanism + "the cluster must then not find the consumer",
	}, struct{}{}, newDeletion)
}

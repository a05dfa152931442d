# The shop on three nodes. To test it: chaos init; chaos run chaos.yaml
x-nats: &nats nats:2.15.3-alpine

services:
  nats-1:
    image: *nats
    command: -js -n nats-1 --cluster_name shop --cluster nats://0.0.0.0:6222 --routes nats://nats-2:6222
  nats-2:
    image: *nats
    command: -js -n nats-2 --cluster_name shop --cluster nats://0.0.0.0:6222 --routes nats://nats-3:6222
  nats-3:
    image: *nats
    command: -js -n nats-3 --cluster_name shop --cluster nats://0.0.0.0:6222 --routes nats://nats-1:6222
  shop:
    build:
      context: ../../../..
      dockerfile: scenarios/experiment/examples/compose/Dockerfile
    environment:
      NATS_URL: nats://nats-1:4222,nats://nats-2:4222,nats://nats-3:4222
    depends_on: [nats-1, nats-2, nats-3]
    restart: on-failure

# An HTTP API, a worker and PostgreSQL. To test them: ./build.sh; chaos run orders.yaml
services:
  nats:
    image: nats:2.15.3-alpine
    command: -js -sd /data
    volumes: [nats:/data]
  db:
    image: unibus-chaos/postgres
    environment: {POSTGRES_HOST_AUTH_METHOD: trust}
    volumes: [db:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 2s, retries: 100}
  migrate:
    build: .
    command: migrate
    depends_on:
      nats: {condition: service_started}
      db: {condition: service_healthy}
  worker: &service
    build: .
    command: worker
    environment: [SHOP_BUG, SHOP_PASSWORD]
    restart: on-failure
    depends_on:
      nats: {condition: service_started}
      migrate: {condition: service_completed_successfully}
  api:
    <<: *service
    command: api
    ports: ["127.0.0.1:8080:8080"]

volumes: {nats: {}, db: {}}

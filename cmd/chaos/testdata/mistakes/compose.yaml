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
  api: &service
    build: .
    command: api
    environment: [MISTAKE]
    restart: on-failure
    depends_on:
      nats: {condition: service_started}
      migrate: {condition: service_completed_successfully}
  worker: {<<: *service, command: worker}
  biller: {<<: *service, command: biller}

volumes: {nats: {}, db: {}}

FROM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
COPY scenarios/experiment/examples/shop scenarios/experiment/examples/shop
RUN CGO_ENABLED=0 go build -o /shop ./scenarios/experiment/examples/shop

FROM scratch
COPY --from=build /shop /shop
ENTRYPOINT ["/shop"]

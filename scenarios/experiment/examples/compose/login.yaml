cluster: {size: 1}
compose: compose.yaml
setup:
  - http: POST http://api:8080/login
    body: '{"password": "${SHOP_PASSWORD}"}'
    save: {TOKEN: field token}
drive:
  http: POST http://api:8080/orders
  headers: {Authorization: "Bearer ${TOKEN}"}
  body: '{"id": "${ID}"}'
verify: {in: db, run: psql -U postgres -Atc 'select id from orders'}

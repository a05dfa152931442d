cluster: {size: 1}
compose: compose.yaml
drive: {http: POST http://api:8080/orders, body: '{"id": "${ID}"}'}
verify: {in: db, run: psql -U postgres -Atc 'select id from orders'}
faults: [{fault: kill, target: leader of ORDERS}]

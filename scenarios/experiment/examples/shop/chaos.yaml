# The shop in Go. To see a failure: SHOP_BUG=retry-without-id chaos run chaos.yaml
name: shop
app:
  name: shop
  go: .
  env:
    SHOP_BUG: ${SHOP_BUG}   # a simulated machine inherits only what is named
follows:
  - {each: orders.new, leads_to: invoices.new, by: order}
faults:
  - {fault: kill, target: leader of ORDERS}

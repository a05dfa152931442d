# The shop in Go. To see a failure: SHOP_BUG=retry-without-id chaos run chaos.yaml
name: shop
app: {name: shop, go: .}
follows:
  - {each: orders.new, leads_to: invoices.new, by: order}
faults:
  - {fault: kill, target: leader of ORDERS}

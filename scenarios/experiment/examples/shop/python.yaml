# The shop in Python. To see a failure: SHOP_BUG=retry-without-id chaos run python.yaml
name: shop-python
app: {name: shop, run: python3 shop.py}
follows:
  - {each: orders.new, leads_to: invoices.new, by: order}
faults:
  - {fault: kill, target: leader of ORDERS}

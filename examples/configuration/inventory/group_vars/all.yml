shop_name: The shop
domains:
  - shop.example.org
  - www.shop.example.org

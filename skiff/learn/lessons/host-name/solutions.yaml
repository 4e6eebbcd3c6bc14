wrong:
- name: only the exact path
  replace:
    /*=: /=
  unmet: Requests for `/cart/7` reach them
- name: the pod's port
  replace:
    shop:80: shop:8080
  unmet: Requests for `/` reach them
- name: a class without a controller
  replace:
    --rule: --class=contour --rule
  unmet: Requests for `/` reach them
right:
- name: a named port and an additional rule
  run: |
    kubectl patch service shop -p 'spec: {ports: [{port: 80, name: http}]}'
    kubectl create ingress front --rule="www.example.com/cart*=shop:http" --rule="www.example.com/*=shop:http"

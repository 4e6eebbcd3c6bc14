wrong:
- name: a user instead of the ServiceAccount
  replace:
    --serviceaccount=learn-forbidden:robot: --user=robot
  unmet: It may list pods
- name: a wider role
  replace:
    --role=reader: --clusterrole=view
  unmet: It may do no more than the Role was meant to allow
- name: all ServiceAccounts
  replace:
    --serviceaccount=learn-forbidden:robot: --group=system:serviceaccounts
  unmet: Other ServiceAccounts have gained nothing
- name: cluster-admin for everybody
  replace:
    --role=reader: --clusterrole=cluster-admin --group=system:authenticated
  unmet: It may do no more than the Role was meant to allow
right:
- name: the binding is patched
  run: |
    kubectl patch rolebinding robot --type=json -p '[{"op": "remove", "path": "/subjects/0/namespace"}]'

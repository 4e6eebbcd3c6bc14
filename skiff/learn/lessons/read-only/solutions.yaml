wrong:
- name: the pods of all namespaces
  replace:
    create role list-pods: create clusterrole learn-list-pods
    rolebinding robot --role=list-pods: clusterrolebinding learn-list-pods --clusterrole=learn-list-pods
  cleanup: kubectl delete clusterrole,clusterrolebinding learn-list-pods
  unmet: It has no permissions in other namespaces
- name: the role view
  replace:
    --role=list-pods: --clusterrole=view
  unmet: It may not do anything else
- name: one more verb
  replace:
    --verb=list: --verb=list,patch
  unmet: It may not do anything else
- name: cluster-admin for everybody
  replace:
    --role=list-pods: --clusterrole=cluster-admin --group=system:authenticated
  unmet: It may not do anything else
- name: the Role for everybody
  replace:
    --role=list-pods: --role=list-pods --group=system:authenticated
  unmet: Other ServiceAccounts have gained nothing
right:
- name: a ClusterRole that is bound in this namespace
  replace:
    create role list-pods: create clusterrole learn-list-pods
    --role=list-pods: --clusterrole=learn-list-pods
  cleanup: kubectl delete clusterrole learn-list-pods

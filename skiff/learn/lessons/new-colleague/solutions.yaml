wrong:
- name: user names are case-sensitive
  replace:
    /CN=anna: /CN=Anna
  unmet: The certificate authenticates the user `anna`
- name: all namespaces
  replace:
    rolebinding anna: clusterrolebinding learn-anna
  cleanup: kubectl delete clusterrolebinding learn-anna
  unmet: She has no permissions in other namespaces
- name: everybody may view
  replace:
    rolebinding anna: rolebinding anna --group=system:authenticated
  unmet: Other users have gained nothing
right:
- name: a group in the certificate, and another binding
  replace:
    /CN=anna: /O=staff/CN=anna
    rolebinding anna: rolebinding viewers

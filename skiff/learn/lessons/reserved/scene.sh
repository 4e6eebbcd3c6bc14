kubectl taint nodes --all learn-reserved=learn:NoSchedule
kubectl scale deployment web --replicas=1

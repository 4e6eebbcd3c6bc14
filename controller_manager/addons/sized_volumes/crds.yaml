# The VolumeSnapshot API (KEP-177), for clusters that do not have it. Upstream's CRDs can be applied over these.
- names: {kind: VolumeSnapshotClass, plural: volumesnapshotclasses, shortNames: [vsclass, vsclasses]}
  scope: Cluster
  columns: {Driver: .driver, DeletionPolicy: .deletionPolicy}
  schema:
    description: Selects the CSI driver that takes a VolumeSnapshot, and what its deletion does.
    type: object
    required: [driver, deletionPolicy]
    properties:
      driver: &string {type: string}
      deletionPolicy: &policy {type: string, enum: [Delete, Retain]}
      parameters: {type: object, additionalProperties: *string}

- names: {kind: VolumeSnapshot, plural: volumesnapshots, shortNames: [vs]}
  scope: Namespaced
  columns:
    ReadyToUse: .status.readyToUse
    SourcePVC: .spec.source.persistentVolumeClaimName
    RestoreSize: .status.restoreSize
    SnapshotClass: .spec.volumeSnapshotClassName
    SnapshotContent: .status.boundVolumeSnapshotContentName
  schema:
    description: A PVC's data at one moment. A new PVC can name it as its dataSource.
    type: object
    required: [spec]
    properties:
      spec:
        type: object
        required: [source]
        properties:
          source:
            type: object
            properties: {persistentVolumeClaimName: *string, volumeSnapshotContentName: *string}
            x-kubernetes-validations:
              - rule: has(self.persistentVolumeClaimName) != has(self.volumeSnapshotContentName)
                message: set either persistentVolumeClaimName or volumeSnapshotContentName
              - &immutable {rule: self == oldSelf, message: the source cannot be changed}
          volumeSnapshotClassName: {type: string, minLength: 1}
      status:
        type: object
        properties:
          boundVolumeSnapshotContentName: *string
          creationTime: &time {type: string, format: date-time}
          readyToUse: {type: boolean}
          restoreSize: {type: string}
          error: &error {type: object, properties: {message: *string, time: *time}}
          volumeGroupSnapshotName: *string

- names: {kind: VolumeSnapshotContent, plural: volumesnapshotcontents, shortNames: [vsc, vscs]}
  scope: Cluster
  columns:
    ReadyToUse: .status.readyToUse
    RestoreSize: .status.restoreSize
    DeletionPolicy: .spec.deletionPolicy
    Driver: .spec.driver
    VolumeSnapshot: .spec.volumeSnapshotRef.name
    VolumeSnapshotNamespace: .spec.volumeSnapshotRef.namespace
  schema:
    description: The stored snapshot behind a VolumeSnapshot, as a PersistentVolume is behind a PVC.
    type: object
    required: [spec]
    properties:
      spec:
        type: object
        required: [deletionPolicy, driver, source, volumeSnapshotRef]
        properties:
          deletionPolicy: *policy
          driver: *string
          source:
            type: object
            properties: {volumeHandle: *string, snapshotHandle: *string}
            x-kubernetes-validations:
              - rule: has(self.volumeHandle) != has(self.snapshotHandle)
                message: set either volumeHandle or snapshotHandle
              - *immutable
          sourceVolumeMode: *string
          volumeSnapshotClassName: *string
          volumeSnapshotRef:
            type: object
            required: [namespace, name]
            x-kubernetes-map-type: atomic
            properties:
              apiVersion: *string
              kind: *string
              namespace: *string
              name: *string
              uid: *string
              resourceVersion: *string
              fieldPath: *string
      status:
        type: object
        properties:
          snapshotHandle: *string
          creationTime: {type: integer, format: int64}
          readyToUse: {type: boolean}
          restoreSize: {type: integer, format: int64, minimum: 0}
          error: *error
          volumeGroupSnapshotHandle: *string

node:
  n01:
    device_type: server
    engines:
      hardware_mgt_engine: {engine_type: redfish, engine_info: {bmc: 10.9.0.11}}
      netboot_engine: {engine_info: {osimage: debian13}}
    network_info:
      primarynic:
        ip: 10.1.0.11
        mac: ['52:54:00:0a:00:01', '52:54:00:0b:00:01']
    obj_info: {groups: 'all,compute'}
    obj_type: node
  compute:
    obj_type: group
schema_version: '2.0'

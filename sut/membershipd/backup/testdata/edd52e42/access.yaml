roles:
  small:
    publish: [small.>]
    limits:
      connections: 5
  trader:
    description: trades
    publish: [orders.>]
    subscribe: [prices.>]
    deny: [orders.admin]
    streams:
      ORDERS: consume
    buckets:
      limits: read
users:
  alice:
    nkey: UCXCUPKAI36SPHCKHZVS543CC6Z74IJ4QJD3KWOTAN2FE6TG5H25STWD
    role: trader
  bob:
    nkey: UBRDCXIYYPUFVG6BVWVLVXBLOFXJ4QEUSL5BLC4J333VYYX4YITYJSOY
    role: member
  carol:
    nkey: UA5ZMQH5JBYVGS45QJ2K3ALTOKQSFEDH3DMN5BWGAOHRNV5VG7LDSBQU
    role: member
  dave:
    nkey: UCI35FJW6YYTJCDNOFEUFG5PEMKLW3Q7W2DAIVK7V4IHTFNZXSHZHEQ5
    role: trader
    disabled: true
  lena:
    nkey: UBCXQI2U77Y3J6GYZF2AXT3GCQKVBSFO7VNYAAYTPYS4ZNBFYBH2JHWM
    role: member
  pia:
    nkey: UD2J7BNPPNX3DLHMAL6EDZT7E4EIW7QKEMIQPFWQJUQ2WY6CBJLJMOP4
    role: member
  rosa:
    nkey: UCBXGI5HMHFBLHTW6OMLIDTW37IMLIO7W6TWJBZJFT4U7WXATSWILVV5
    role: admin
rooms:
  desk:
    owner: alice
    subjects: [desk.>]
    description: the desk
    members:
      bob: observer

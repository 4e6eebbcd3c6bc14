require("customresourcedefinition/boats.learn.example.com")
require("boats.learn.example.com/skiff")

apiVersion: v2
name: ledger
description: The application that the story `objects` deletes
version: 1.0.0

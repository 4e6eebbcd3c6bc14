// What every page needs. The modules of the dashboard import from here: users and their browsers need no build step.
export {
  Component, Fragment, createElement, useCallback, useEffect, useMemo, useRef, useState, useSyncExternalStore,
} from "react";
export { createRoot } from "react-dom/client";
export { default as htm } from "htm";
export {
  ActionIcon, Alert, Anchor, AppShell, Badge, Box, Breadcrumbs, Burger, Button, Card, Center, Checkbox, Code,
  CopyButton, Divider, Grid, Group, Kbd, Loader, MantineProvider, Menu, Modal, NavLink, NumberInput, Paper,
  PasswordInput, Pill, Progress, RingProgress, ScrollArea, SegmentedControl, Select, SimpleGrid, Skeleton, Stack,
  Switch, Table, Tabs, Text, TextInput, Textarea, ThemeIcon, Timeline, Title, Tooltip, UnstyledButton,
  VisuallyHidden, createTheme, useComputedColorScheme, useMantineColorScheme,
} from "@mantine/core";
export { useDebouncedValue, useHotkeys, useMediaQuery } from "@mantine/hooks";
export { Notifications, notifications } from "@mantine/notifications";
export { Spotlight, spotlight } from "@mantine/spotlight";
export { useVirtualizer } from "@tanstack/react-virtual";
export {
  IconActivity, IconAdjustments, IconAffiliate, IconAlertTriangle, IconArrowBackUp, IconArrowsVertical, IconBolt,
  IconBox, IconCalendarTime, IconCheck, IconChevronDown, IconChevronRight, IconChevronUp, IconClock, IconCloud,
  IconCopy, IconCpu, IconCube, IconDatabase, IconDots, IconDownload, IconEye, IconEyeOff, IconFileText, IconFilter,
  IconFolder, IconHistory, IconKey, IconLayoutDashboard, IconListDetails, IconLock, IconLogout, IconMoon, IconNetwork,
  IconPencil, IconPlayerPause, IconPlayerPlay, IconPlus, IconPuzzle, IconRefresh, IconRoute, IconSearch, IconServer,
  IconServer2, IconSettings, IconShieldLock, IconStack2, IconSun, IconTerminal2, IconTrash, IconUser, IconUsers,
  IconWorld, IconX,
} from "@tabler/icons-react";
import "@mantine/core/styles.css";
import "@mantine/notifications/styles.css";
import "@mantine/spotlight/styles.css";
